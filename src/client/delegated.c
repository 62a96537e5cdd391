/* SPDX-License-Identifier: MIT */
/* Directories in which the mount answers by itself (meta/delegation.c has the server's side).
 *
 * Problem. cp -r, rm -rf and git clone make one small change after the other. A request for each
 * would take most of their time.
 *
 * Way. The client keeps an *image* of each directory that is delegated to it: all names, and the
 * attributes of the directory and of the files that the delegation covers. A request for metadata
 * is first put to the image, which answers as the server would. So the rest of the client does not
 * know the difference. A change is also noted as a *step*. Steps are sent a moment later, many in
 * one request.
 *
 *     meta_call --> delegated_answer (delegated_verbs.c) --> image, steps.c --> BATCH
 *                      | what it does not decide
 *                      `--> delegated_before --> server --> delegated_after
 *
 *     (none) --DELEGATE--> TAKING --> HELD --rmdir--> REMOVED
 *        `------mkdir-----------------^ |               |
 *                 idle, recalled, in the way, new epoch, fenced
 *                                       `--> LEAVING <--' --DELEGATIONS--> (none)    delegation.c
 *
 * Invariants.
 * V1. The image of a held directory is what the server has after all steps, change numbers
 *     included. Each step says what it has found, and the server refuses it if that is not so.
 * V2. The steps of one group happen in their order. If the machine dies, the last ones are lost.
 * V3. A request goes to the server only after the steps that concern its inodes. If it changes a
 *     file, the file leaves the image for good. If it changes one name, the directory takes no step
 *     meanwhile, and learns the result. Any other change of a directory ends its delegation.
 * V4. All names of a file in the image are in the image. So no request changes the file unseen.
 * V5. A file that the image has opened is not registered. It is registered before its inode leaves
 *     the image, and no step takes a name from it.
 * V6. A step makes a directory in the group of its parent. To spread the load, the server makes
 *     some: each that comes while there is credit. Steps and time earn credit.
 * V7. Steps lie in memory that outlives the process; the image does not. The next process sends the
 *     steps before anything else goes to their group. Then it gives all directories back. A ring
 *     in that memory names the inodes that the kernel may still keep, and these become leases. If
 *     the ring was too short, it first waits until the kernel has forgotten those that it lacks.
 * V8. A directory is asked for only if no change of ours is under way in it, and a file enters the
 *     image on the same condition.
 * V9. V5 outlasts the process. The next one registers such files before it gives their directories
 *     back, and before it sends a change to their group.
 * V10. In a volume that goes to another site, a file that loses a name leaves the image. It may get
 *     another parent by that (Z4 of meta/below.c), and then the delegation does not cover it.
 *
 * Failures. The mount is fenced: it sends its steps late. A step that is refused is lost. The log
 * says so, and so does the next fsync of its file or directory.
 *
 * Limits. DELEGATED_DIRS_MAX, DELEGATED_ROWS_MAX: then the idlest directory is given back. The
 * image has no bytes of files. Only callers whose rights a kernel has judged are answered. */
#include "client/delegated_internal.h"

#include <sys/stat.h>

#include "base/mem.h"
#include "base/plant.h"

#define DOUBT_NS (60 * NS_PER_S) /* a change without an answer may still happen */

/* ---- the image ------------------------------------------------------------------------------- */

struct image_inode *image_find(const struct delegated *all, uint64_t ino)
{
    struct htable_node *node = htable_first(&all->inodes, hash_u64(ino));
    return node ? container_of(node, struct image_inode, node) : NULL;
}

struct image_inode *image_ours(const struct delegated *all, uint64_t ino)
{
    struct image_inode *inode = image_find(all, ino);
    return inode && inode->ours && inode->home->state == IMAGE_HELD ? inode : NULL;
}

static void inode_init(struct image_inode *inode, struct image_dir *home,
                       const struct wire_attr *attr)
{
    struct delegated *all = home->group->client->delegated;
    assert(!image_find(all, attr->ino));
    *inode = (struct image_inode){
        .home = home, .attr = *attr, .modified = attr->change, .taken = attr->change, .ours = true};
    inode->attr.flags &= ATTR_LASTING;
    list_init(&inode->link);
    htable_insert(&all->inodes, &inode->node, hash_u64(attr->ino));
}

struct image_inode *image_file_new(struct image_dir *home, const struct wire_attr *attr)
{
    struct image_inode *file = mem_alloc(sizeof *file);
    inode_init(file, home, attr);
    list_push_back(&home->files, &file->link);
    return file;
}

void image_file_free(struct image_inode *file)
{
    list_remove(&file->link);
    htable_remove(&file->home->group->client->delegated->inodes, &file->node);
    mem_free(file);
}

struct image_dir *image_dir_new(struct delegated_group *group, const struct wire_attr *attr,
                                enum image_state state)
{
    struct image_dir *dir = mem_zalloc(sizeof *dir);
    dir->group = group;
    dir->state = state;
    inode_init(&dir->inode, dir, attr);
    list_init(&dir->link);
    list_init(&dir->files);
    list_init(&dir->names);
    list_push_back(&group->dirs, &dir->group_link);
    group->client->delegated->dir_count++;
    return dir;
}

static void name_free(struct image_name *name)
{
    list_remove(&name->link);
    htable_remove(&name->dir->group->client->delegated->names, &name->node);
    mem_free(name);
}

void image_dir_free(struct image_dir *dir)
{
    struct client *client = dir->group->client;
    while (!list_empty(&dir->names))
        name_free(list_first(&dir->names, struct image_name, link));
    while (!list_empty(&dir->files))
        image_file_free(list_first(&dir->files, struct image_inode, link));
    /* An answer on its way may lack our steps, or bring the directory by the ended grant. */
    known_time_told(client, dir->inode.attr.ino);
    list_remove(&dir->link);
    list_remove(&dir->group_link);
    htable_remove(&client->delegated->inodes, &dir->inode.node);
    client->delegated->dir_count--;
    waitq_wake_all(&dir->group->wait);
    mem_free(dir);
}

static uint64_t name_hash_in(const struct image_dir *dir, struct slice name)
{
    return hash_bytes(name.data, name.bytes, dir->inode.attr.ino);
}

struct image_name *image_name_find(const struct image_dir *dir, struct slice name)
{
    const struct delegated *all = dir->group->client->delegated;
    struct htable_node *node = htable_first(&all->names, name_hash_in(dir, name));
    for (; node; node = htable_next(node)) {
        struct image_name *found = container_of(node, struct image_name, node);
        if (found->dir == dir && slice_equal(slice_of(found->text, found->bytes), name))
            return found;
    }
    return NULL;
}

void image_name_set(struct image_dir *dir, struct slice name, uint64_t ino, uint32_t mode)
{
    struct image_name *row = image_name_find(dir, name);
    if (ino == 0) {
        if (row)
            name_free(row);
        return;
    }
    if (!row) {
        row = mem_alloc(sizeof *row + name.bytes);
        row->dir = dir;
        row->bytes = name.bytes;
        memcpy(row->text, name.data, name.bytes);
        list_push_back(&dir->names, &row->link);
        htable_insert(&dir->group->client->delegated->names, &row->node, name_hash_in(dir, name));
    }
    row->ino = ino;
    row->mode = mode & S_IFMT;
}

/* ---- groups ---------------------------------------------------------------------------------- */

struct delegated_group *delegated_group_take(struct client *client, uint32_t id, uint64_t ino)
{
    struct delegated *all = client->delegated;
    assert(id <= MAP_GROUPS_MAX);
    if (all->by_id[id])
        return all->by_id[id];
    struct delegated_group *group = all->by_id[id] = mem_zalloc(sizeof *group);
    group->client = client;
    group->id = id;
    group->ino = ino;
    group->width = BATCH_STEPS_MAX;
    list_init(&group->dirs);
    list_init(&group->leaving);
    list_init(&group->batches);
    waitq_init(&group->kick);
    waitq_init(&group->wait);
    list_push_back(&all->groups, &group->link);
    return group;
}

struct delegated_group *delegated_group_of(struct client *client, uint64_t ino, bool makes)
{
    const struct map_view *view = map_client_view(client->map);
    if (!view)
        return NULL;
    const uint32_t id = map_view_of_ino(view, ino)->id;
    return makes ? delegated_group_take(client, id, ino) : client->delegated->by_id[id];
}

void delegated_begin(struct client *client)
{
    if (!client->options.delegates && !(client->options.kept && client->options.kept->steps.count))
        return; /* else an earlier mount may have left steps in a cache_dir */
    struct delegated *all = client->delegated = mem_zalloc(sizeof *all);
    htable_init(&all->inodes);
    htable_init(&all->names);
    list_init(&all->by_use);
    list_init(&all->groups);
    all->kept = client->options.kept ? &client->options.kept->steps : mem_zalloc(sizeof *all->kept);
    steps_begin(client);
    delegation_init(client);
}

uint64_t delegated_deadline_ns(const struct client *client, const struct meta_call *meta)
{
    return meta->deadline_ns ? meta->deadline_ns : client_deadline_ns(client, env_now_ns());
}

/* ---- requests that go to servers (V3) -------------------------------------------------------- */

static bool is_of_delegations(const struct meta_call *meta)
{
    return meta->type == RPC_DELEGATE || meta->type == RPC_DELEGATIONS || meta->type == RPC_BATCH;
}

static bool changes_one_name(enum rpc_type type)
{
    return type == RPC_CREATE || type == RPC_MKNOD || type == RPC_MKDIR || type == RPC_SYMLINK ||
           type == RPC_LINK || type == RPC_UNLINK || type == RPC_RMDIR;
}

/* V7. Without a map nobody knows the inode's group. */
static may_yield bool send_left(struct client *client, uint64_t ino, uint64_t deadline_ns)
{
    struct delegated_group *group = delegated_group_of(client, ino, false);
    if (map_client_view(client->map))
        return !group || steps_send(group, group->left, deadline_ns);
    list_for_each_held (group, &client->delegated->groups, link) {
        if (!steps_send(group, group->left, deadline_ns))
            return false;
    }
    return true;
}

/* What a directory shows depends on the steps for its files, too. */
static may_yield bool send_steps_of(struct client *client, uint64_t ino, uint64_t deadline_ns)
{
    const struct image_inode *inode = image_find(client->delegated, ino);
    if (!inode)
        return send_left(client, ino, deadline_ns);
    struct delegated_group *group = inode->home->group;
    return steps_send(group, image_is_dir(inode) ? group->taken : inode->last, deadline_ns);
}

/* V9. A change of a directory may take a name from such a file. */
static may_yield bool hand_over_left(struct client *client, uint64_t ino, uint64_t deadline_ns)
{
    if (list_empty(&client->delegated->groups) || PLANT(CLIENT_HEIR_UNTOLD))
        return true;
    if (!map_client_view(client->map) && map_client_wait_newer(client->map, 0, deadline_ns) < 0)
        return false;
    const struct delegated_group *group = delegated_group_of(client, ino, false);
    return !group || !group->ends_all || client_files_hand_over(client, group->id, 0, deadline_ns);
}

/* The server is about to change the inode. */
static may_yield bool let_go(struct client *client, uint64_t ino, uint64_t deadline_ns)
{
    struct image_inode *inode = ino ? image_find(client->delegated, ino) : NULL;
    if (!inode)
        return ino == 0 ||
               (send_left(client, ino, deadline_ns) && hand_over_left(client, ino, deadline_ns));
    struct delegated_group *group = inode->home->group;
    if (!image_is_dir(inode)) {
        inode->ours = false;
        return steps_send(group, inode->last, deadline_ns) &&
               client_files_hand_over(client, group->id, ino, deadline_ns); /* V5 */
    }
    do {
        delegation_give_up(inode->home);
        if (!client_wait(&group->wait, deadline_ns))
            return false;
    } while ((inode = image_find(client->delegated, ino)) != NULL);
    return true;
}

static may_yield bool prepare_change(struct client *client, struct meta_call *meta,
                                     uint64_t deadline_ns)
{
    const struct wire_meta_req *req = &meta->req;
    const struct image_inode *inode = image_ours(client->delegated, req->ino);
    const bool passes = changes_one_name(meta->type) || meta->type == RPC_TMPFILE;
    if (!inode || !image_is_dir(inode) || !passes || inode->home->passing)
        return let_go(client, req->ino, deadline_ns) && let_go(client, req->ino2, deadline_ns);
    const struct image_name *name = image_name_find(inode->home, meta->name);
    const bool is_only_told = meta->type != RPC_RMDIR && name && S_ISDIR(name->mode);
    const uint64_t named = name && !is_only_told ? name->ino : 0;
    inode->home->passing = meta;
    if (!let_go(client, named, deadline_ns) || !let_go(client, req->ino2, deadline_ns) ||
        !send_steps_of(client, req->ino, deadline_ns))
        return false;
    inode = image_find(client->delegated, req->ino);
    return !inode || inode->home->state == IMAGE_HELD || let_go(client, req->ino, deadline_ns);
}

int delegated_before(struct client *client, struct meta_call *meta, bool changes)
{
    if (!client->delegated || is_of_delegations(meta) || meta->req.snapshot)
        return 0;
    const uint64_t deadline_ns = delegated_deadline_ns(client, meta);
    if (!changes) {
        const bool is_plain = meta->type == RPC_STATFS ||
                              (meta->type == RPC_RELEASE && !(meta->req.flags & META_ACCESSES));
        return is_plain || send_steps_of(client, meta->req.ino, deadline_ns) ? 0 : -EIO;
    }
    return prepare_change(client, meta, deadline_ns) ? 0 : -EIO;
}

/* False: the answer does not say what the directory is now. */
static bool learn_name(struct image_dir *dir, const struct meta_call *meta)
{
    const struct wire_meta_rep *rep = &meta->rep;
    if (meta->type == RPC_TMPFILE)
        return true;
    if (!rep->dir_attr_valid || rep->dir_attr.ino != dir->inode.attr.ino) {
        const struct image_name *name = image_name_find(dir, meta->name);
        return meta->type == RPC_CREATE && meta->call.attempts == 1 && name &&
               name->ino == rep->attr.ino && !(meta->req.flags & META_RETRY);
    }
    const bool removes = meta->type == RPC_UNLINK || meta->type == RPC_RMDIR;
    image_name_set(dir, meta->name, removes ? 0 : rep->attr.ino, rep->attr.mode);
    dir->inode.attr = rep->dir_attr;
    dir->inode.attr.flags &= ATTR_LASTING;
    return !(rep->dir_attr.flags & ATTR_SPLIT) &&
           (removes || (rep->attr_valid && rep->attr.ino != 0));
}

void delegated_after(struct client *client, const struct meta_call *meta, int result)
{
    struct delegated *all = client->delegated;
    if (!all || is_of_delegations(meta) || meta->req.snapshot)
        return;
    const bool is_unknown =
        meta->call.attempts > 0 && error_to_errno(result < 0 ? result : -EINVAL) == EIO;
    if (is_unknown)
        all->not_before_ns = MAX(all->not_before_ns, env_now_ns() + DOUBT_NS); /* V8 */
    struct image_inode *inode = image_find(all, meta->req.ino);
    if (!inode || !image_is_dir(inode) || inode->home->passing != meta)
        return;
    inode->home->passing = NULL;
    if (is_unknown || (result == 0 && !learn_name(inode->home, meta)))
        delegation_give_up(inode->home);
}

/* ---- for the rest of the client -------------------------------------------------------------- */

bool delegated_hides(const struct client *client, uint64_t ino)
{
    const struct image_inode *inode = client->delegated ? image_find(client->delegated, ino) : NULL;
    return inode && image_is_dir(inode);
}

bool delegated_is_ours(const struct client *client, uint64_t ino)
{
    return client->delegated && image_ours(client->delegated, ino);
}

bool delegated_is_unsent(const struct client *client, uint64_t ino)
{
    const struct image_inode *inode = client->delegated ? image_find(client->delegated, ino) : NULL;
    return inode && inode->home->group->sent < inode->last;
}

bool delegated_has_left(const struct client *client, uint32_t id)
{
    const struct delegated_group *group = client->delegated ? client->delegated->by_id[id] : NULL;
    return group && group->sent < group->left;
}

void delegated_accessed(struct client *client, uint64_t ino, struct file_time atime)
{
    struct image_inode *inode = client->delegated ? image_find(client->delegated, ino) : NULL;
    if (inode)
        inode->attr.atime = atime;
}

void delegated_await_lease(struct client_inode *inode)
{
    struct delegated_group *group = delegated_group_of(inode->client, inode->ino, false);
    while (group && group->sent < inode->lease_step)
        (void)waitq_wait(&group->wait, 0); /* steps are sent */
}

int delegated_await_objects(struct client_inode *inode)
{
    struct client *client = inode->client;
    if (!client->delegated)
        return 0;
    struct delegated_group *group = delegated_group_of(client, inode->ino, false);
    if (group && !steps_send(group, inode->lease_step, client_deadline_ns(client, env_now_ns())))
        return -EIO;
    if (!inode->unplaced && inode->writes.mac != 0)
        return 0;
    /* The answer to the step was lost, or an earlier process had it. */
    struct meta_call meta = {
        .type = RPC_OPEN,
        .req = {.ino = inode->ino, .flags = META_READS | META_WRITES | META_IS_OPEN},
    };
    int result = meta_call_plain(client, NULL, &meta);
    const struct wire_leased leased = {inode->ino, meta.rep.attr.place, meta.rep.attr.spread_proof,
                                       meta.rep.cap};
    if (result == 0)
        delegated_learn_objects(client, &leased);
    return result;
}

void delegated_learn_objects(struct client *client, const struct wire_leased *leased)
{
    struct client_inode *inode = client_inode_find(client, leased->ino);
    struct image_inode *image = image_find(client->delegated, leased->ino);
    if (image) {
        image->attr.place = leased->place;
        image->attr.spread_proof = leased->spread_proof;
    }
    if (!inode)
        return;
    inode->attr.place = leased->place;
    inode->attr.spread_proof = leased->spread_proof;
    inode->reads = inode->writes = leased->cap;
    inode->unplaced = false;
}

int delegated_sync(struct client *client, uint64_t ino)
{
    if (!client->delegated)
        return 0;
    if (!send_steps_of(client, ino, client_deadline_ns(client, env_now_ns())) ||
        client_patience_over(0)) /* nobody would hear of a refusal */
        return -EIO;
    struct kept_steps *kept = client->delegated->kept;
    int result = kept_error(ino);
    for (uint64_t i = 0; i < MIN(kept->refusals, (uint64_t)KEPT_REFUSED); i++) {
        if (kept->refused[i] == ino && !PLANT(CLIENT_STEP_LOSS_UNTOLD)) {
            if (result == 0)
                kept_note_error(ino, -EIO); /* P7 in kept.c */
            kept->refused[i] = 0;
            result = -EIO;
        }
    }
    return result;
}

bool delegated_flush(struct client *client, uint64_t deadline_ns)
{
    struct delegated_group *group;
    if (!client->delegated)
        return true;
    list_for_each (group, &client->delegated->groups, link) {
        group->hurried = group->taken;
        waitq_wake_all(&group->kick);
    }
    list_for_each_held (group, &client->delegated->groups, link) {
        if (!steps_send(group, group->hurried, deadline_ns))
            return false;
    }
    return true;
}
