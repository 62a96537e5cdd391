/* SPDX-License-Identifier: MIT */
/* Open files.
 *
 * Problem. The cluster reads and writes open files. NFS 3 has none, and judges the user at each
 * call. A client keeps what it has written until a commit says that it is durable.
 *
 * Way. A call borrows a file that the same user has opened for the same access, or opens one. It
 * stays open for IDLE_NS. Writes go behind the client's back as those of a mount do.
 *
 * Invariants.
 * O1. A file is borrowed only while its mode and owners are those by which it was opened, and for
 *     AGE_NS at most. So a change of its ACL counts after that time.
 * O2. A commit succeeds only if no write to the inode was lost. Any loss changes the verifier,
 *     since the cluster tells it once, and it may be another client's. Nothing else does: all
 *     clients then write again. Who wants a stable write compares no verifiers, so the gateway does
 *     that.
 * O3. A file that was written stays in the table until its bytes are durable, or lost. So O2 holds
 *     for a commit that comes while it is being closed.
 * O4. A file for writing is in the table before delegations are recalled, and none is granted while
 *     it is there.
 * O5. A file for writing keeps mounts from running it, and the other way round (ETXTBSY). One that
 *     only waits for further calls is closed when a mount asks. Who only reads has no such file, or
 *     one that does not count any more. Nor does a file count that only serves locks.
 *
 * Limits. Share reservations hold within this gateway. */
#include "front/nfs/file.h"

#include <sys/stat.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/client_lock.h"
#include "client/client_posix.h"
#include "front/nfs/delegation.h"

enum { FILES_MAX = 1 << 18, IDLE_MAX = 1024, CLOSERS_MAX = 32, SAME_INO_MAX = 4096 };
#define IDLE_NS (2 * NS_PER_S)
#define AGE_NS  (10 * NS_PER_S)

struct nfs_files {
    struct htable all;
    struct htable shares;
    struct list idle; /* by close_ns */
    uint32_t idle_count;
    uint32_t closers;
    uint64_t changes; /* of bytes, so far */
    bool closer_waits;
    struct waitq due;
};

struct nfs_files *files_new(void)
{
    struct nfs_files *files = mem_zalloc(sizeof *files);
    htable_init(&files->all);
    htable_init(&files->shares);
    list_init(&files->idle);
    waitq_init(&files->due);
    return files;
}

/* hash_u64 is a bijection, so all nodes of a hash have one inode. */
static struct nfs_file *file_of(struct htable_node *node)
{
    return node ? container_of(node, struct nfs_file, by_ino) : NULL;
}
#define for_each_file(file, gateway, ino)                                                          \
    for (file = file_of(htable_first(&(gateway)->files->all, hash_u64(ino))); file;                \
         file = file_of(htable_next(&file->by_ino)))

/* ---- closing --------------------------------------------------------------------------------- */

/* O2 */
static int note_loss(struct nfs_gateway *gateway, int result)
{
    gateway->verifier += result < 0;
    return result;
}

static may_yield void close_file(struct nfs_file *file)
{
    struct nfs_gateway *gateway = file->node.export->gateway;
    struct client_file *open = file->open;
    nfs_file_end_writing(file); /* O5: its release may wait, outside of the table */
    if (file->written)          /* O3 */
        (void)note_loss(gateway, client_fdatasync(open));
    htable_remove(&gateway->files->all, &file->by_ino);
    mem_free(file);
    if (open)
        (void)client_release(open); /* nothing is on its way */
}

static struct nfs_file *idlest(struct nfs_files *files)
{
    return list_empty(&files->idle) ? NULL : list_first(&files->idle, struct nfs_file, idle);
}

static bool any_due(struct nfs_files *files)
{
    return idlest(files) &&
           (files->idle_count > IDLE_MAX || idlest(files)->close_ns <= env_now_ns());
}

static may_yield void closer_fiber(void *arg);

static void call_closer(struct nfs_files *files)
{
    if (files->closer_waits) {
        if (any_due(files))
            waitq_wake_all(&files->due);
    } else if (idlest(files) && files->closers < CLOSERS_MAX) {
        files->closers++;
        files->closer_waits = true;
        fiber_spawn("nfs-closer", closer_fiber, files);
    }
}

/* One waits; when it has found work, it starts the next one. */
static may_yield void closer_fiber(void *arg)
{
    struct nfs_files *files = arg;
    do {
        files->closer_waits = true;
        while (idlest(files) && !any_due(files))
            (void)waitq_wait(&files->due, idlest(files)->close_ns); /* either ends the wait */
        files->closer_waits = false;
        struct nfs_file *file = idlest(files);
        if (!file)
            break;
        list_remove(&file->idle);
        files->idle_count--;
        file->user = 0;
        call_closer(files);
        close_file(file);
    } while (!files->closer_waits);
    files->closers--;
}

struct nfs_file *nfs_file_get(struct nfs_file *file)
{
    if (file->refs++ == 0) {
        list_remove(&file->idle);
        file->node.export->gateway->files->idle_count--;
    }
    return file;
}

void nfs_file_put(struct nfs_file *file)
{
    if (!file || --file->refs > 0)
        return;
    struct nfs_files *files = file->node.export->gateway->files;
    file->close_ns = file->user ? env_now_ns() + IDLE_NS : 0;
    if (file->user)
        list_push_back(&files->idle, &file->idle);
    else
        list_push_front(&files->idle, &file->idle);
    files->idle_count++;
    call_closer(files);
}

void files_drop(struct nfs_gateway *gateway, uint64_t ino)
{
    struct nfs_file *file;
    for_each_file(file, gateway, ino)
    {
        if (file->user) {
            nfs_file_get(file)->user = 0;
            nfs_file_put(file);
        }
    }
}

void nfs_file_end_writing(struct nfs_file *file)
{
    if (file && file->open)
        client_file_lets_run(file->open);
}

/* O5. The mount does not wait for the close, which may have much to send (O3). */
bool files_close_idle(void *context, const struct client_closing *closing)
{
    struct nfs_gateway *gateway = context;
    struct nfs_file *file;
    files_drop(gateway, closing->ino);
    for_each_file(file, gateway, closing->ino)
    {
        if (file->refs == file->holds)
            nfs_file_end_writing(file);
    }
    return true;
}

bool files_any(const struct nfs_gateway *gateway)
{
    return gateway->files->all.count > 0;
}

bool files_write(const struct nfs_gateway *gateway, uint64_t ino)
{
    const struct nfs_file *file;
    for_each_file(file, gateway, ino)
    {
        if (file->access & NFS_WRITES)
            return true;
    }
    return false;
}

/* ---- opening --------------------------------------------------------------------------------- */

static uint64_t user_of(const struct nfs_call *call)
{
    const struct client_cred *cred = &call->cred;
    return hash_bytes(cred->groups, cred->group_count * sizeof *cred->groups,
                      hash_u64((uint64_t)cred->uid << 32 | cred->gid) ^ call->gateway->number) |
           1;
}

static uint64_t rights_of(const struct wire_attr *attr)
{
    const uint32_t words[] = {attr->mode, attr->uid, attr->gid, attr->flags & ATTR_FIXED};
    return hash_bytes(words, sizeof words, 0);
}

static struct nfs_file *file_new(struct nfs_call *call, const struct nfs_node *node,
                                 uint32_t access)
{
    struct nfs_file *file = mem_alloc(sizeof *file);
    *file = (struct nfs_file){.node = *node,
                              .uid = call->cred.uid,
                              .access = access,
                              .refs = 1,
                              .opened_ns = env_now_ns()};
    list_init(&file->idle);
    htable_insert(&call->gateway->files->all, &file->by_ino, hash_u64(node->ino));
    return file;
}

static bool has_room(const struct nfs_gateway *gateway, uint64_t ino)
{
    const struct nfs_file *file;
    uint32_t same = 0;
    for_each_file(file, gateway, ino) same++;
    return gateway->files->all.count < FILES_MAX && same < SAME_INO_MAX;
}

/* Who may execute a file has to read it. */
static may_yield int open_as(struct nfs_call *call, struct nfs_file *file, uint32_t more)
{
    struct client *client = file->node.export->client;
    struct client_cred cred = call->cred;
    struct wire_attr attr;
    cred.access = (file->access & NFS_READS ? META_READS : 0) |
                  (file->access & NFS_WRITES ? META_WRITES | META_BY_PROGRAM : 0) | more;
    int result = client_open(client, &cred, file->node.ino, &file->open);
    cred.access = META_EXECS;
    if (result == -EACCES && file->access == NFS_READS)
        result = client_open(client, &cred, file->node.ino, &file->open);
    if (result < 0)
        return result;
    client_file_attr(file->open, &attr);
    file->rights = rights_of(&attr);
    return S_ISREG(attr.mode) ? 0 : S_ISDIR(attr.mode) ? -EISDIR : -EINVAL;
}

int nfs_file_open(struct nfs_call *call, const struct nfs_node *node, uint32_t access,
                  bool any_mode, struct nfs_file **ret_file)
{
    if (!has_room(call->gateway, node->ino))
        return -ENFILE;
    struct nfs_file *file = file_new(call, node, access); /* O4 */
    int result = open_as(call, file, any_mode ? META_BY_OWNER : 0);
    if (result == 0 && (access & NFS_WRITES))
        result = delegations_break(call->gateway, node->ino);
    if (result == 0)
        *ret_file = file;
    else
        nfs_file_put(file);
    return result;
}

static struct nfs_file *find_shared(struct nfs_call *call, const struct nfs_node *node,
                                    uint32_t access)
{
    const uint64_t user = user_of(call);
    struct nfs_file *file;
    for_each_file(file, call->gateway, node->ino)
    {
        const bool writes_alike = !((file->access ^ access) & NFS_WRITES); /* O5 */
        if (file->user == user && file->node.export == node->export && writes_alike &&
            (file->access & access) == access)
            return nfs_file_get(file);
    }
    return NULL;
}

/* A client writes back after its program has closed the file, or has changed the mode. So the owner
 * always may (RFC 1813, 4.4). */
int nfs_file_borrow(struct nfs_call *call, const struct nfs_node *node, uint32_t access,
                    struct nfs_file **ret_file)
{
    struct nfs_file *file = find_shared(call, node, access);
    struct wire_attr attr;
    if (file && env_now_ns() < file->opened_ns + AGE_NS &&
        client_file_getattr(file->open, &call->cred, &attr) == 0 &&
        rights_of(&attr) == file->rights && attr.nlink > 0) { /* O1 */
        *ret_file = file;
        return 0;
    }
    if (file)
        file->user = 0;
    nfs_file_put(file);
    const int result = nfs_file_open(call, node, access, true, ret_file);
    if (result < 0)
        return result;
    client_file_attr((*ret_file)->open, &attr);
    if (attr.nlink > 0) /* else a client that goes on reading would keep it alive for ever */
        (*ret_file)->user = user_of(call);
    return 0;
}

int nfs_file_create(struct nfs_call *call, const struct nfs_node *dir, struct slice name,
                    uint32_t mode, bool shared, struct nfs_file **ret_file)
{
    const struct client_place place = {dir->ino, name};
    struct client_cred cred = call->cred;
    struct client_file *open;
    struct wire_attr attr;
    if (!has_room(call->gateway, 0))
        return -ENFILE;
    cred.access = META_READS | META_WRITES | META_BY_PROGRAM;
    const int result =
        client_create(dir->export->client, &cred, &place, S_IFREG | mode, true, &open);
    if (result < 0)
        return result;
    client_file_attr(open, &attr);
    struct nfs_file *file =
        file_new(call, &(struct nfs_node){dir->export, attr.ino}, NFS_READS | NFS_WRITES);
    file->open = open;
    file->rights = rights_of(&attr);
    file->user = shared ? user_of(call) : 0;
    *ret_file = file;
    return 0;
}

/* ---- bytes ----------------------------------------------------------------------------------- */

int nfs_file_read(struct nfs_file *file, uint64_t offset, uint32_t bytes,
                  struct client_data *ret_data, bool *ret_eof)
{
    struct wire_attr attr;
    int result = client_lock_lost(file->open) ? -EIO : 0;
    *ret_data = (struct client_data){0};
    bytes = MIN(bytes, (uint32_t)NFS_IO_MAX);
    if (result == 0 && bytes > 0 && offset < META_FILE_SIZE_MAX)
        result = client_read(file->open, offset, bytes, ret_data);
    client_file_attr(file->open, &attr);
    *ret_eof = ret_data->bytes < bytes || offset + ret_data->bytes >= attr.size;
    return MIN(result, 0);
}

int nfs_file_disarm(struct nfs_call *call, struct nfs_file *file)
{
    struct wire_attr attr;
    if (client_lock_lost(file->open))
        return -EIO;
    client_file_attr(file->open, &attr);
    file->written = ++call->gateway->files->changes;
    return client_disarm(file->node.export->client, &call->cred, &attr);
}

int nfs_file_hear(struct nfs_file *file)
{
    return note_loss(file->node.export->gateway, client_file_hear(file->open));
}

int nfs_file_write(struct nfs_call *call, struct nfs_file *file, uint64_t offset, struct slice data,
                   uint32_t stable)
{
    const uint64_t verifier = call->gateway->verifier;
    if (data.bytes > NFS_IO_MAX || stable > NFS_FILE_SYNC)
        return -EINVAL;
    if (data.bytes == 0)
        return 0;
    if (offset > META_FILE_SIZE_MAX - data.bytes)
        return -EFBIG;
    int result = nfs_file_disarm(call, file);
    if (result == 0)
        result = nfs_file_hear(file);
    if (result < 0)
        return result;
    result = client_write(file->open, offset, call_payload(call, data));
    file->written = ++call->gateway->files->changes; /* a commit may have come in between */
    if (result == 0)
        result = nfs_file_disarm(call, file); /* P4 in client/posix.c */
    return result < 0 || stable == NFS_UNSTABLE ? result : nfs_file_settle(call, file, verifier);
}

int nfs_file_commit(struct nfs_call *call, const struct nfs_node *node)
{
    const uint64_t covers = call->gateway->files->changes;
    struct nfs_file *file;
    int result = client_sync_inode(node->export->client, node->ino);
    for_each_file(file, call->gateway, node->ino)
    {
        const int error = file->open ? client_file_error(file->open) : 0;
        result = result < 0 ? result : error;
        if (file->node.export == node->export && file->written <= covers)
            file->written = 0; /* O3: not before it is durable, or its loss is heard */
    }
    /* O2. A copy may be under way, so any file for writing counts, even if it is not marked. */
    return files_write(call->gateway, node->ino) ? note_loss(call->gateway, result) : result;
}

int nfs_file_settle(struct nfs_call *call, const struct nfs_file *file, uint64_t verifier)
{
    const int result = nfs_file_commit(call, &file->node);
    return result == 0 && call->gateway->verifier != verifier ? -EAGAIN : result; /* O2 */
}

/* ---- share reservations ---------------------------------------------------------------------- */

void share_add(struct nfs_gateway *gateway, struct nfs_share *share)
{
    htable_insert(&gateway->files->shares, &share->by_ino, hash_u64(share->ino));
}

void share_remove(struct nfs_gateway *gateway, struct nfs_share *share)
{
    htable_remove(&gateway->files->shares, &share->by_ino);
}

bool share_is_denied(const struct nfs_gateway *gateway, const struct nfs_share *wanted,
                     const struct nfs_share *own)
{
    const bool is_call = !wanted->binds && wanted->deny == 0;
    const struct htable_node *node = htable_first(&gateway->files->shares, hash_u64(wanted->ino));
    for (; node; node = htable_next(node)) {
        const struct nfs_share *other = (const void *)node;
        if (other != own && (other->binds || !is_call) &&
            ((other->deny & wanted->access) || (other->access & wanted->deny)))
            return true;
    }
    return false;
}
