/* SPDX-License-Identifier: MIT */
/* Open files. The client registers each at the inode's primary, so that an unlinked file lives on
 * while it is open.
 *
 * The registration belongs to our session, and the primary has it in memory only. A new primary
 * does not have it. A primary that lost the connection to us has dropped it. A primary that is
 * named again in a newer epoch may have dropped it, because it may have ceased to serve in between
 * (group/configure.c). So in every epoch register_again opens the file again. If the inode is gone
 * by then (it was unlinked, and no other client had it open), later calls say so.
 *
 * A new primary waits META_REOPEN_GRACE_NS before it deletes files without a name, so each group is
 * told by fibers of its own (*tellers*), up to GROUP_TELLERS_MAX: a group that does not answer
 * delays no other group. Others wait only if TELLERS_MAX / GROUP_TELLERS_MAX groups are silent at
 * once. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"

enum { TELLERS_MAX = 256, GROUP_TELLERS_MAX = 4 };
/* Waits for an open are counted. A deadline could pass while the process gets no CPU. */
enum { TURNS = 40 };
#define TURN_NS (5 * NS_PER_MS)

struct teller {
    struct client *client;
    uint32_t group;
};

enum {
    ACCESS = META_READS | META_WRITES | META_APPENDS | META_EXECS | META_STAYS | META_UNWRITTEN |
             META_BY_PROGRAM
};

uint32_t client_access(const struct client_cred *cred)
{
    const uint32_t access = cred->access & ACCESS;
    return (access ? access : META_READS | META_WRITES) | (cred->access & META_BY_OWNER);
}

static bool excludes_runs(const struct client_file *file)
{
    return (file->access & META_WRITES) && (file->access & META_BY_PROGRAM);
}

/* The server asks before it refuses anybody, so it need not hear of this. */
void client_file_lets_run(struct client_file *file)
{
    if (!excludes_runs(file))
        return;
    file->inode->busy_files--;
    file->access &= ~(uint32_t)META_BY_PROGRAM;
}

/* Note where the open is registered, and what it allows. */
static void file_place(struct client_file *file, const struct meta_call *answer)
{
    file->open_id = answer->rep.open_id;
    file->cap = answer->rep.cap;
    if (file->cap.rights & CAP_READS)
        file->inode->reads = file->cap;
    if (file->cap.rights & CAP_WRITES)
        file->inode->writes = file->cap;
    file->group = answer->call.answered_by_group;
    file->epoch = answer->call.answered_by_epoch;
    file->primary = answer->call.answered_by_node;
    file->lost = false; /* what broke meanwhile was the way to an earlier one */
}

struct client_file *client_file_new(struct client_inode *inode, const struct meta_call *answer)
{
    struct client_file *file = mem_zalloc(sizeof *file);
    file->client = inode->client;
    file->inode = inode;
    file->access = answer->req.flags & ACCESS;
    file->name_leased = answer->rep.attr.flags & ATTR_NAME_LEASED;
    file->unregistered = answer->is_local;
    list_init(&file->unregistered_link);
    if (file->unregistered)
        list_push_back(&inode->unregistered, &file->unregistered_link);
    inode->unplaced |= file->unregistered;
    file_place(file, answer);
    list_push_back(&file->client->files, &file->link);
    file->client->stats.open_files++;
    file->errors_heard = file->writes_heard = inode->behind.errors;
    inode->small_writes = inode->files ? inode->small_writes : 0;
    inode->files++;
    inode->writing_files += (file->access & META_WRITES) != 0;
    inode->busy_files += excludes_runs(file);
    inode->running_files += (file->access & META_EXECS) != 0;
    if (file->access & META_WRITES)
        client_passes_void(file->client, inode->ino);
    return file;
}

void client_file_inherit(struct client_file *file)
{
    if (!file->unregistered)
        list_push_back(&file->inode->unregistered, &file->unregistered_link);
    file->unregistered = file->inherited = file->lost = true;
}

uint64_t client_file_ino(const struct client_file *file)
{
    return file->inode->ino;
}

/* Can a program map the file, and store into the mapping? Or is it written by way of pages, because
 * that was so when it was opened? */
static bool is_mixed(const struct client_file *file)
{
    return file->use == CLIENT_USE_WRITE ||
           (file->use != CLIENT_USE_UNSAID && (file->access & META_READS) &&
            (file->access & META_WRITES));
}

static bool is_viewing(const struct client_file *file)
{
    return file->use == CLIENT_USE_READ ||
           (file->use == CLIENT_USE_DIRECT && !(file->access & META_WRITES));
}

void client_pages_read(struct client_file *file)
{
    if (file->inode->uses[CLIENT_USE_DIRECT] > 0)
        file->inode->held.paged = true;
}

bool client_is_paged(const struct client_file *file)
{
    const struct client_inode *inode = file->inode;
    return (inode->held.paged || inode->restored) && inode->mixed_files + inode->viewing_files > 0;
}

void client_file_use(struct client_file *file, enum client_use use)
{
    assert(use < CLIENT_USES && file->use == CLIENT_USE_UNSAID);
    file->use = use;
    if (file->inode->uses[CLIENT_USE_DIRECT] == 0)
        file->inode->held.paged = false;
    file->inode->uses[use]++;
    file->inode->viewing_files += is_viewing(file);
    file->inode->mixed_files += is_mixed(file);
    if (is_mixed(file))
        held_mixes(file);
}

enum client_use client_file_used(const struct client_file *file)
{
    return file->use;
}

bool client_file_beside(const struct client_file *file, enum client_use use)
{
    return file->inode->uses[use] > (file->use == use);
}

bool client_file_beside_writer(const struct client_file *file)
{
    return file->inode->writing_files > ((file->access & META_WRITES) != 0);
}

bool client_is_open(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->files > 0;
}

uint32_t client_uses(struct client *client, uint64_t ino, enum client_use use)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode ? inode->uses[use] : 0;
}

bool client_is_mixed(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->mixed_files > 0;
}

bool client_stores_alone(struct client *client, uint64_t ino)
{
    return client_is_mixed(client, ino) && client_writes_alone(client, ino);
}

bool client_may_mix(struct client *client, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    return inode && inode->opens_to_write > 0;
}

bool client_file_only(const struct client_file *file)
{
    return file->inode->files == 1;
}

void client_file_attr(const struct client_file *file, struct wire_attr *ret_attr)
{
    *ret_attr = file->inode->attr;
    behind_show(file->inode, ret_attr);
    client_access_show(file->client, ret_attr);
    if (file->name_leased)
        ret_attr->flags |= ATTR_NAME_LEASED;
}

/* A server may have heard meanwhile that this open does not count (client_check_use). Then another
 * client may have got one that excludes it, so the server judges it again. */
static bool was_denied(const struct client *client, const struct meta_call *meta)
{
    return (meta->req.flags & META_BY_PROGRAM) && !PLANT(CLIENT_DENIED_OPEN_STANDS) &&
           client->denied_ns[hash_u64(meta->rep.attr.ino) % CLIENT_RECALLS] >= meta->asked_ns;
}

static may_yield int call_open(struct client *client, const struct client_cred *cred,
                               struct meta_call *meta)
{
    for (;;) {
        const int result = meta_call(client, cred, meta);
        if (result < 0 || !was_denied(client, meta))
            return result;
        meta_call_fini(meta);
        meta->req.flags |= META_RETRY;
    }
}

/* The file counts as open meanwhile. Who has made it opens it whatever its mode. */
int client_file_confirm(struct client_file *file, const struct client_cred *cred,
                        const struct meta_call *answer)
{
    if (answer->is_local || answer->asked_ns == 0 || !was_denied(file->client, answer) ||
        PLANT(CLIENT_DENIED_CREATE_STANDS))
        return 0;
    struct meta_call meta = {
        .type = RPC_OPEN,
        .req = {.ino = file->inode->ino, .flags = file->access | META_BY_OWNER},
    };
    return meta_call_plain(file->client, cred, &meta) == -ETXTBSY ? -ETXTBSY : 0;
}

static may_yield int open_file(struct client *client, const struct client_cred *cred, uint64_t ino,
                               struct client_file **ret_file)
{
    struct meta_call meta = {
        .type = RPC_OPEN,
        .req = {.ino = ino,
                .flags = META_OPEN | client_access(cred),
                .age_ns = cred->judged_age_ns},
    };
    if (meta.req.flags & META_READS)
        meta.req.flags |= META_WANT_DATA;
    if (meta.req.flags & (META_READS | META_EXECS))
        meta.req.flags |= client_access_flag(client);
    if (client->forget && (meta.req.flags & ACCESS & ~META_UNWRITTEN) == META_READS)
        meta.req.flags |= META_PAGES;
    int result = dropped_await(client, ino);
    if (result < 0)
        return result;
    uint64_t asked_ns = env_now_ns();
    meta.req.open_id = kept_open_id(client);
    kept_note_open(ino, meta.req.open_id); /* P8 in kept.c */
    result = call_open(client, cred, &meta);
    const struct wire_attr *attr = &meta.rep.attr;
    if (result == 0 &&
        (!meta.rep.attr_valid || attr->ino != ino || meta.tail.bytes > META_INLINE_MAX))
        result = -ERR_CORRUPT_WIRE;
    if (result < 0) {
        meta_call_fini(&meta);
        if (result == -ESTALE)
            known_forget(client, ino);
        return result;
    }
    struct client_inode *inode = client_inode_take(client, ino);
    known_learn_inode(inode, &meta, asked_ns);
    if (attr->flags & ATTR_UNWATCHED)
        inode->unwatched_ns = asked_ns;
    bool newest = inode->attr.change == attr->change;
    if (newest && client_inode_inline(inode) && meta.tail.bytes == attr->size)
        known_learn_bytes(inode, meta.tail, asked_ns);
    if ((meta.req.flags & META_PAGES) && known_is_overtaken(client, ino, asked_ns))
        client_pages_forget(client, ino);                              /* H24 in held_open.c */
    else if ((meta.req.flags & META_PAGES) && inode->mixed_files == 0) /* H7 */
        held_get_pages(inode);
    meta_call_fini(&meta);
    *ret_file = client_file_new(inode, &meta);
    return 0;
}

int client_open(struct client *client, const struct client_cred *cred, uint64_t ino,
                struct client_file **ret_file)
{
    if (PLANT(CLIENT_OPEN_OVERTAKEN))
        return open_file(client, cred, ino, ret_file);
    struct client_inode *inode = client_inode_take(client, ino); /* K1 in known.c */
    const uint32_t access = client_access(cred);
    const uint32_t writes = (access & META_WRITES) != 0, runs = (access & META_EXECS) != 0;
    inode->opens_to_write += writes;
    inode->opens_to_run += runs;
    const int result = open_file(client, cred, ino, ret_file);
    inode->opens_to_write -= writes;
    inode->opens_to_run -= runs;
    client_inode_put(inode);
    return result;
}

/* A kernel tells of a close only after the program has gone on. So the answer waits for it
 * (C1 in closing.c).
 *
 * It also waits for an open that is under way, which may be granted or refused. That open may
 * itself wait for the answer of the one who asks. Then the shorter wait ends first, and the file
 * runs. Nobody knows the inode of a CREATE that is under way, so that is not waited for. */
int client_check_use(struct client *client, const struct wire_recall_req *req)
{
    const struct client_question question = client_question_of(req->change);
    const bool runs = req->flags & RECALL_IF_RUNS;
    uint32_t open_turns = runs ? 2 * TURNS : TURNS;
    struct client_inode *inode;
    while ((inode = client_inode_find(client, req->ino)) != NULL) {
        const bool is_open = runs ? inode->running_files : inode->busy_files;
        const bool opens = runs ? inode->opens_to_run : inode->opens_to_write;
        if (is_open && client_has_heard(inode, 0, &question))
            return -ETXTBSY;
        if (is_open && env_now_ns() >= question.answer_ns)
            return req->change ? -EAGAIN : -ETXTBSY;
        if (is_open) /* a close wakes nobody */
            (void)waitq_wait(&client->locks.ended, env_now_ns() + TURN_NS);
        else if (opens && open_turns-- > 0)
            fiber_sleep(TURN_NS);
        else
            break;
    }
    client->denied_ns[hash_u64(req->ino) % CLIENT_RECALLS] = env_now_ns();
    return 0;
}

static bool is_held(const struct client_file *file)
{
    return file->reasserting || file->waiters > 0;
}

/* Wait for the fibers that hold the file. False: the caller's patience has ended first.
 * While its primary cannot be reached, one teller would take the file from the last, for ever. */
static may_yield bool await_calls(struct client_file *file, uint64_t deadline_ns)
{
    if (!is_held(file))
        return true;
    file->awaited = true;
    while (is_held(file) && client_wait(&file->inode->held.wait, deadline_ns))
        continue;
    file->awaited = false;
    waitq_wake_all(&file->client->lost_wait); /* it may need a teller until its writes have ended */
    return !is_held(file);
}

static may_yield void free_file(void *arg)
{
    struct client_file *file = arg;
    struct client *client = file->client;
    struct client_inode *inode = file->inode;
    (void)await_calls(file, 0); /* nobody holds it, or this fiber has no patience that could end */
    list_remove(&file->link);
    client->stats.open_files--;
    list_remove(&file->unregistered_link);
    if (!file->unregistered || file->inherited)
        client_closed_add(client, inode->ino, file->open_id);
    mem_free(file);
    client_inode_put(inode);
}

/* The file stays registered until its last writes are with the servers. A primary that has no
 * connection to us cannot recall the write lease. It has us fenced, and the writes are lost. */
static may_yield int release_rest(struct client_file *file, bool was_mixed, uint64_t deadline_ns)
{
    struct client_patience *dropped = client_tidying_begins();
    const int result = held_end(file->inode, was_mixed);
    client_tidying_ends(dropped);
    if (await_calls(file, deadline_ns))
        free_file(file);
    else
        fiber_spawn("client-release", free_file, file);
    return result;
}

/* To send the bytes at once would hurry the steps, a few at a time. */
static may_yield void release_fiber(void *arg)
{
    struct client_file *file = arg;
    delegated_await_lease(file->inode);
    (void)release_rest(file, false, 0); /* nobody is left to tell */
}

/* No fiber holds the file. */
static may_yield int close_file(struct client_file *file, uint64_t deadline_ns)
{
    struct client_inode *inode = file->inode;
    (void)client_file_error(file); /* nobody is left to tell */
    file->closing = true;
    inode->files--;
    inode->writing_files -= (file->access & META_WRITES) != 0;
    inode->busy_files -= excludes_runs(file);
    inode->running_files -= (file->access & META_EXECS) != 0;
    inode->no_times_files -= file->no_times;
    inode->viewing_files -= is_viewing(file);
    bool was_mixed = is_mixed(file) && --inode->mixed_files == 0;
    if (file->use != CLIENT_USE_UNSAID)
        inode->uses[file->use]--;
    if (inode->files == 0)
        inode->held.pages = false;
    if (inode->held.paged && inode->writing_files > 0 && !client_is_paged(file)) {
        client_pages_forget(file->client, inode->ino); /* K11 in known.c */
        inode->held.paged = false;
    }
    if (inode->held.part_of == file) { /* a call by another file may have begun */
        held_set_part(inode, NULL);
        waitq_wake_all(&inode->held.wait);
    }
    if (!file->unregistered || inode->files > 0 || inode->behind.end <= META_INLINE_MAX)
        return release_rest(file, was_mixed, deadline_ns);
    fiber_spawn("client-release", release_fiber, file);
    return 0;
}

static may_yield void close_fiber(void *arg)
{
    (void)await_calls(arg, 0); /* it has no deadline */
    (void)close_file(arg, 0);  /* nobody is left to tell */
}

int client_release(struct client_file *file)
{
    const uint64_t deadline_ns = client_deadline_ns(file->client, env_now_ns());
    client_linger_room(file->client);
    client_locks_close(file);
    if (await_calls(file, deadline_ns))
        return close_file(file, deadline_ns);
    const struct client_behind *behind = &file->inode->behind;
    const bool is_unsure = behind->ships || file->errors_heard != behind->errors;
    const int result = is_unsure && (file->access & META_WRITES) ? -EIO : 0;
    fiber_spawn("client-release", close_fiber, file);
    return result;
}

static const struct map_group *file_group(const struct client_file *file)
{
    const struct map_group *group = client_inode_home(file->inode);
    assert(group); /* the file was opened by a map */
    return group;
}

static void file_place_by_map(struct client_file *file)
{
    const struct map_group *group = file_group(file);
    file->group = group->id;
    file->epoch = group->epoch;
    file->primary = group->primary;
}

static bool needs_reassert(const struct client_file *file, const struct map_group *group)
{
    if (file->reasserting || file->awaited || (file->unregistered && !file->inherited))
        return false;
    return file->lost ||
           (group->primary && (group->id != file->group || group->epoch != file->epoch));
}

static may_yield void outdated_fiber(void *arg)
{
    struct client_inode *inode = arg;
    struct client *client = inode->client;
    client->forget(client->forget_context, inode->ino, (struct slice){0}, true);
    client_inode_put(inode);
}

/* The file is marked as reasserting. The server hears of our pages again. If the file has changed
 * since we got them, we may have missed their recall. */
static may_yield void register_again(struct client_file *file)
{
    const bool pages = file->inode->held.pages && file->client->forget;
    const uint64_t change = file->inode->held.pages_change;
    const uint32_t life = file->inode->held.pages_life;
    file->lost = false;
    struct meta_call meta = {
        .type = RPC_OPEN,
        .req = {.ino = file->inode->ino,
                .flags = META_OPEN | META_IS_OPEN | file->access | (pages ? META_PAGES : 0) |
                         (file->unregistered ? META_HANDS_OVER : 0),
                .open_id = file->open_id,
                .cap = file->cap},
        .deadline_ns = client_duty_end_ns(file->client),
    };
    int result = meta_call(file->client, NULL, &meta);
    meta_call_fini(&meta);
    if (result == 0 && pages && (meta.rep.attr.change != change || meta.call.cold_starts != life))
        fiber_spawn("client-outdated", outdated_fiber, client_inode_get(file->inode));
    if (result == 0)
        file_place(file, &meta);
    else
        file_place_by_map(file); /* not again before the next change */
    /* The check may wait for a request for a lock, and that for this file (V9 in delegated.c). */
    list_remove(&file->unregistered_link);
    file->unregistered = false;
    waitq_wake_all(&file->inode->held.wait);
    client_locks_check(file);
    bool is_gone = result == -ESTALE && file->access == META_STAYS; /* client_pin */
    if (result < 0 && !is_gone)
        log_warn("client-reopen", "ino=%llx error=%s effect=\"open file is not registered\"",
                 (unsigned long long)file->inode->ino, error_name(result));
    file->reasserting = file->inherited = false;
    waitq_wake_all(&file->inode->held.wait);
}

static may_yield void register_fiber(void *arg)
{
    register_again(arg);
}

/* A fiber of its own does it, which no program can interrupt. The file may be gone afterwards. */
static may_yield bool await_registration(struct client_file *file, uint64_t deadline_ns)
{
    struct client_inode *inode = client_inode_get(file->inode);
    if (!file->reasserting)
        fiber_spawn("client-register", register_fiber, file);
    file->reasserting = true;
    const bool waited = client_wait(&inode->held.wait, deadline_ns);
    client_inode_put(inode);
    return waited;
}

int client_file_register(struct client_file *file)
{
    const uint64_t deadline_ns = client_deadline_ns(file->client, env_now_ns());
    bool waited;
    file->waiters++;
    do
        waited = await_registration(file, deadline_ns);
    while (waited && file->reasserting);
    file->waiters--;
    waitq_wake_all(&file->inode->held.wait);
    return waited ? 0 : -EIO;
}

static bool is_to_hand_over(const struct client_file *file, uint32_t group)
{
    return file->unregistered && file_group(file)->id == group &&
           !delegated_is_ours(file->client, file->inode->ino);
}

static struct client_file *find_unregistered(struct client *client, uint32_t group, uint64_t ino)
{
    const struct client_inode *inode = client_inode_find(client, ino);
    struct client_file *file;
    if (ino != 0) { /* each close of a job may ask, so there is no walk over all files */
        if (!inode || list_empty(&inode->unregistered))
            return NULL;
        file = list_first(&inode->unregistered, struct client_file, unregistered_link);
        return is_to_hand_over(file, group) ? file : NULL;
    }
    list_for_each (file, &client->files, link) {
        if (is_to_hand_over(file, group))
            return file;
    }
    return NULL;
}

bool client_files_hand_over(struct client *client, uint32_t group, uint64_t ino,
                            uint64_t deadline_ns)
{
    struct client_file *file;
    if (!map_client_view(client->map) && map_client_wait_newer(client->map, 0, deadline_ns) < 0)
        return false;
    while ((file = find_unregistered(client, group, ino)) != NULL) {
        if (!await_registration(file, deadline_ns))
            return false;
    }
    return true;
}

struct client_file *client_pin(struct client *client, uint64_t ino)
{
    const struct meta_call answer = {
        .req.flags = META_STAYS,
        .is_local = delegated_is_ours(client, ino),
        .rep.open_id = kept_open_id(client),
    };
    struct client_file *file = client_file_new(client_inode_take(client, ino), &answer);
    if (file->unregistered)
        return file;
    file->lost = true;
    if (map_client_view(client->map)) { /* else the first one wakes client_reassert */
        file->reasserting = true;
        fiber_spawn("client-register", register_fiber, file);
    }
    return file;
}

/* One walk over the files of one group. The list may change with every call, but a file that is
 * being registered stays in it. */
static may_yield void teller_fiber(void *arg)
{
    struct teller *teller = arg;
    struct client *client = teller->client;
    struct client_file *file;
    list_for_each_held (file, &client->files, link) {
        const struct map_group *group = file_group(file);
        if (group->id != teller->group || !needs_reassert(file, group))
            continue;
        file->reasserting = true;
        register_again(file);
    }
    assert(client->teller_count > 0 && client->group_tellers[teller->group] > 0);
    client->teller_count--;
    client->group_tellers[teller->group]--;
    mem_free(teller);
    waitq_wake_all(&client->lost_wait); /* there may be more by now, and one more place */
}

void client_reassert(struct client *client)
{
    struct client_file *file;
    if (!map_client_view(client->map))
        return; /* it was restored, and the map will wake us */
    list_for_each (file, &client->files, link) {
        const struct map_group *group = file_group(file);
        if (client->teller_count == TELLERS_MAX)
            return; /* the next one that ends wakes us */
        if (client->group_tellers[group->id] == GROUP_TELLERS_MAX || !needs_reassert(file, group))
            continue;
        struct teller *teller = mem_alloc(sizeof *teller);
        *teller = (struct teller){client, group->id};
        client->teller_count++;
        client->group_tellers[group->id]++;
        fiber_spawn("client-teller", teller_fiber, teller);
    }
}
