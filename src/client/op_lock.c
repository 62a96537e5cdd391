/* SPDX-License-Identifier: MIT */
/* File locks: what flock(2) and fcntl(2) ask for.
 *
 * Problem. Servers decide who has a lock (meta/range_row.c). A program may wait for hours, and may
 * be interrupted. close(2) ends locks, and must cost nothing where there are none.
 *
 * Way. For each owner of locks on a file there is a *locker*, which remembers what he has, also for
 * the next process (locker.c). So a close without locks asks no server. Every request is answered
 * at once: who waits is in the server's queue, and sleeps here until the server calls him. Then he
 * asks again.
 *
 *     LOCK -> refused -> deadlock? -> sleep -> called, a new map, or LOCK_AGAIN_NS -> LOCK
 *                                       `-> interrupted: EINTR, and nothing to take back
 *
 * Invariants.
 * F1. A lock is given only as the answer to a request. Who was interrupted sends none, so he gets
 *     none.
 * F2. A locker has one request at a time, and knows the digest of what the server has for it. That
 *     digest goes with each request, so a loss is noticed (L4 in meta/range_row.c).
 * F3. Who has lost locks gets EIO from each lock call, and for all reads and writes of the files
 *     that he locked by, until he closes one.
 * F4. Who gets a lock reads what others wrote before they gave it back. So a late modification time
 *     is sent before the unlock: by it, other mounts know that their pages are old.
 * F5. A lasting owner who takes a range to another session has lost it here, as in F3. When he
 *     closes the file here, he keeps what he has there (L7 in meta/range_row.c).
 * F6. A failed request of an owner who had nothing, or who unlocks all that he has, ends his locks
 *     as a close does. He then begins anew. So a short outage leaves no lock that nobody wants.
 *
 * Failures. A request without an answer may have given the lock or not. Such a locker counts as
 * lost. Giving locks back is repeated until a server has answered, or the session is over.
 *
 * Limits. The kernel does not tell open file description locks (F_OFD_SETLK) from those of
 * processes. So both end with the file's last close. A wait counts for deadlocks until the adapter
 * has found out that it is such a lock's. */
#include "client/client_internal.h"

#include "base/assert.h"
#include "base/log.h"
#include "base/mem.h"

#define LOCK_AGAIN_NS   (5 * NS_PER_S) /* if the server's call was lost */
#define UNLOCK_AGAIN_NS NS_PER_S
#define CHECK_NS        NS_PER_S

enum { CLOSE_TRIES = 4 }; /* others may take the lock and close it again, for ever */
enum { ENDS_MAX = 128 };  /* at once, when a mount ends: each has a fiber */

static const struct range_lock everything = {.last = RANGE_LAST_MAX};

void client_patience_init(struct client_patience *patience)
{
    *patience = (struct client_patience){0};
    waitq_init(&patience->wait);
}

void client_patience_end(struct client_patience *patience)
{
    patience->over = true;
    waitq_wake_all(&patience->wait);
}

void client_locks_init(struct client *client)
{
    htable_init(&client->locks.lockers);
    htable_init(&client->locks.owners);
    list_init(&client->locks.waits);
    waitq_init(&client->locks.ended);
}

static void end(struct client_locker *locker);

/* locker_put. If a revived owner has locks again, his digest tells whether he has more (F2). */
static void put(struct client_locker *locker)
{
    const struct kept_locker *row = locker->row;
    if (locker->revived && locker->refs == 1) {
        locker->revived = false;
        if (locker_held(locker).count == 0 && !row->lost && !row->ending)
            end(locker);
    }
    locker_put(locker);
}

void client_locks_ask_again(struct client *client)
{
    struct client_lock_wait *wait;
    struct client_locker *locker;
    for (uint32_t index = 0; (locker = locker_next_revived(client, &index));) {
        locker->revived = true;
        put(locker);
    }
    list_for_each (wait, &client->locks.waits, link) {
        wait->told = true;
        waitq_wake_all(&wait->patience->wait);
    }
}

/* ---- lockers ------------------------------------------------------------------------------ */

/* Take a reference. -ENOLCK: there are too many lockers. An owner whose locks are being given back
 * may be an earlier one with the same number: the new one comes after him, or gets -EIO. */
static may_yield int locker_take(struct client_file *file, const struct client_lock *lock,
                                 struct client_locker **ret_locker)
{
    struct client *client = file->client;
    const uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    const bool unlocks = lock->range.mode == RANGE_FREE;
    struct client_locker *locker;
    if (!unlocks)
        client_await_namesake(file, lock);
    while ((locker = locker_find(client, file->inode->ino, lock->owner, lock->flock)) &&
           locker->row->ending) {
        if (!client_wait(&client->locks.ended, deadline_ns))
            return -EIO;
    }
    if (!locker)
        locker = locker_new(client, file->inode->ino, lock);
    if (!locker)
        return -ENOLCK;
    locker->refs++;
    if (!unlocks || !locker_may_be_namesake(locker, file)) /* C3 in closing.c */
        locker_asks_by(locker, file->open_id);
    if (!unlocks) /* Linux names no process with an unlock */
        locker->row->pid = lock->pid;
    file->locker = (struct locker_name){locker->owner, locker->number};
    *ret_locker = locker;
    return 0;
}

/* It says nothing yet of what he has. */
static struct meta_call request_of(const struct client_locker *locker, enum rpc_type type,
                                   const struct range_lock *range)
{
    return (struct meta_call){
        .type = type,
        .req = {.ino = locker->ino,
                .open_id = locker->owner,
                .flags =
                    (locker->flock ? META_LOCK_FLOCK : 0) | (locker->lasts ? META_LOCK_LASTS : 0),
                .offset = range->first,
                .size = range->last,
                .mode = range->mode},
    };
}

static uint64_t digest_of(const struct client_locker *locker)
{
    const struct locker_ranges held = locker_held(locker);
    return locker_told(locker) ? locker_told(locker) : range_locks_digest(held.list, held.count);
}

/* Send one LOCK, and remember what the owner has then. Within locker_begin. */
static may_yield int send(struct client_locker *locker, struct meta_call *meta)
{
    meta->kept = &locker->row->call;
    locker->asker = client_patience_now();
    int result = meta_call_plain(locker->client, NULL, meta);
    locker->asker = NULL;
    locker_learn(locker);
    if (result >= 0 && locker_held(locker).count == 0)
        locker_note_return(locker, meta);
    return MIN(result, 0);
}

/* One LOCK. flags: META_LOCK_WAITS, META_LOCK_TAKES, META_LOCK_RECLAIMS. */
static may_yield int ask(struct client_locker *locker, const struct range_lock *range,
                         uint32_t flags)
{
    locker_begin(locker);
    int result = locker->row->lost ? -EIO : locker_make_room(locker, range);
    if (result == 0) {
        struct meta_call meta = request_of(locker, RPC_LOCK, range);
        meta.req.flags |= flags;
        meta.req.change = digest_of(locker);
        result = send(locker, &meta);
    }
    fiber_mutex_unlock(&locker->asking);
    return result;
}

/* F4 */
static may_yield void publish(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    if (!inode)
        return;
    client_inode_get(inode);
    const int awaited = dropped_await(client, ino), flushed = client_inode_flush(inode);
    const int result = MIN(awaited, flushed);
    client_inode_put(inode);
    if (result < 0)
        log_debug("client-lock", "ino=%llx error=%s effect=\"others may read old pages\"",
                  (unsigned long long)ino, error_name(result));
}

/* Without waiting for others, but for those who have closed the file (closing.c). */
static may_yield int try_once(struct client_locker *locker, const struct range_lock *range,
                              uint32_t flags)
{
    const struct wire_meta_req req = request_of(locker, RPC_LOCK, range).req;
    const uint64_t began_ns = env_now_ns();
    int result = ask(locker, range, flags);
    for (uint32_t i = 0; i < CLOSE_TRIES && result == -EAGAIN &&
                         client_holders_close(locker->client, &req, began_ns);
         i++)
        result = ask(locker, range, flags);
    return result;
}

/* As flock(2): who is refused another mode has lost the old one. */
static bool gives_way(const struct client_locker *locker)
{
    return locker->flock && locker_held(locker).count > 0;
}

/* ---- locking ------------------------------------------------------------------------------ */

static may_yield int wait_for(struct client_lock_wait *wait)
{
    struct client_locker *locker = wait->locker;
    struct client_patience *patience = wait->patience;
    for (;;) {
        wait->told = false;
        locker_asks_by(locker, wait->open_id); /* another thread may have locked by another file */
        int result = ask(locker, &wait->range, META_LOCK_WAITS);
        if (result != -EAGAIN)
            return result;
        patience->until_ns = 0; /* a server has answered, so each LOCK has io_timeout again */
        if (gives_way(locker)) {
            result = ask(locker, &everything, 0);
            if (result < 0)
                return result;
            continue;
        }
        if (!locker->flock && !wait->in_no_circle && client_is_deadlock(wait))
            return -EDEADLK;
        uint64_t until_ns = env_now_ns() + LOCK_AGAIN_NS;
        while (!wait->told && !patience->over && env_now_ns() < until_ns)
            (void)waitq_wait(&patience->wait, until_ns);
        if (patience->over && !wait->told) /* F1 */
            return -EINTR;
    }
}

/* F6. This request has failed. Is there no lock that he counts on? */
static bool wants_nothing(const struct client_locker *locker, const struct range_lock *range)
{
    const struct locker_ranges held = locker_held(locker);
    if (!locker->row->lost || locker->row->ending || locker->lasts)
        return false;
    return held.count == 0 || (range->mode == RANGE_FREE && range->first <= held.list[0].first &&
                               range->last >= held.list[held.count - 1].last);
}

int client_lock(struct client_file *file, const struct client_lock *lock,
                struct client_patience *patience)
{
    if (!range_lock_is_valid(&lock->range) || (lock->lasts && file->client->options.kept) ||
        (lock->reclaims && (!lock->lasts || lock->range.mode == RANGE_FREE)))
        return -EINVAL;
    if (client_is_past(file->inode->ino))
        return 0; /* nobody changes what a snapshot sees */
    if (lock->range.mode != RANGE_EXCLUSIVE)
        publish(file->client, file->inode->ino);
    struct client_locks *locks = &file->client->locks;
    struct client_locker *locker;
    int result = locker_take(file, lock, &locker);
    if (result < 0)
        return result;
    const bool was_lost = locker->row->lost;
    if (locker->lasts != lock->lasts) {
        result = -EINVAL;
    } else if (lock->reclaims) {
        result = ask(locker, &lock->range, META_LOCK_RECLAIMS);
    } else if (patience && lock->range.mode != RANGE_FREE) {
        struct client_lock_wait wait = {
            .locker = locker,
            .range = lock->range,
            .open_id = file->open_id,
            .number = ++locks->wait_numbers,
            .patience = patience,
            .in_no_circle = lock->in_no_circle,
        };
        list_push_back(&locks->waits, &wait.link);
        result = wait_for(&wait);
        list_remove(&wait.link);
    } else {
        result = try_once(locker, &lock->range, lock->lasts ? META_LOCK_TAKES : 0);
        if (result == -EAGAIN && gives_way(locker) && ask(locker, &everything, 0) < 0)
            result = -EIO;
    }
    if (result == -EIO && !was_lost && wants_nothing(locker, &lock->range))
        end(locker);
    put(locker);
    return result;
}

/* False: only servers know. */
static bool find_own(const struct client_file *file, struct client_lock *lock)
{
    const struct client_locker *locker =
        locker_find(file->client, file->inode->ino, lock->owner, lock->flock);
    if (locker && locker_told(locker))
        return false;
    const struct range_lock any = {lock->range.first, lock->range.last, RANGE_EXCLUSIVE, 0};
    const struct locker_ranges held = locker ? locker_held(locker) : (struct locker_ranges){0};
    const struct range_lock *own = range_locks_against(held.list, held.count, &any);
    if (own)
        lock->range = *own;
    return true;
}

int client_getlock(struct client_file *file, struct client_lock *lock)
{
    if (!range_lock_is_valid(&lock->range))
        return -EINVAL;
    if (client_is_past(file->inode->ino)) {
        lock->range.mode = RANGE_FREE;
        return 0;
    }
    const bool asks_own = lock->range.mode == RANGE_FREE;
    if (asks_own && find_own(file, lock))
        return 0;
    struct client *client = file->client;
    struct wire_lock found;
    const struct client_locker self = {
        .ino = file->inode->ino, .owner = lock->owner, .flock = lock->flock, .lasts = lock->lasts};
    struct meta_call meta = request_of(&self, RPC_GETLOCK, &lock->range);
    const struct wire_meta_req req = meta.req;
    const uint64_t began_ns = env_now_ns();
    int result = meta_call(client, NULL, &meta);
    for (uint32_t i = 0; i < CLOSE_TRIES && result == 0 && meta.tail.bytes > 0 && !asks_own &&
                         client_holders_close(client, &req, began_ns);
         i++) {
        meta_call_fini(&meta);
        meta = request_of(&self, RPC_GETLOCK, &lock->range);
        result = meta_call(client, NULL, &meta);
    }
    if (result == 0 && meta.tail.bytes != 0 && meta.tail.bytes != sizeof found)
        result = -ERR_CORRUPT_WIRE;
    if (result == 0 && meta.tail.bytes > 0) {
        memcpy(&found, meta.tail.data, sizeof found);
        const struct client_locker *other =
            found.session == client->session
                ? locker_find(client, self.ino, found.owner, lock->flock)
                : NULL;
        lock->range = found.range;
        lock->pid = other ? other->row->pid : 0;
    } else if (result == 0) {
        lock->range.mode = RANGE_FREE;
    }
    meta_call_fini(&meta);
    return result;
}

/* ---- giving back -------------------------------------------------------------------------- */

/* Give back all that the owner has. That is repeated until it is known to have happened: others
 * wait for it, and our session may live on for long. Who waits for the locker has his turn between
 * two tries, and gets no lock then (F3). */
static may_yield void end_fiber(void *arg)
{
    struct client_locker *locker = arg;
    int result;
    publish(locker->client, locker->ino);
    for (;;) {
        locker_begin(locker);
        struct meta_call meta = request_of(locker, RPC_LOCK, &everything);
        result = send(locker, &meta); /* whatever he has */
        if (result != -EIO)
            break;
        locker->row->lost = 1; /* also if no request was sent */
        fiber_mutex_unlock(&locker->asking);
        fiber_sleep(UNLOCK_AGAIN_NS);
    }
    if (result < 0)
        log_warn("client-unlock", "ino=%llx error=%s effect=\"locks stay until the mount ends\"",
                 (unsigned long long)locker->ino, error_name(result));
    locker_empty(locker);
    fiber_mutex_unlock(&locker->asking);
    waitq_wake_all(&locker->client->locks.ended);
    locker_put(locker);
}

static void end(struct client_locker *locker)
{
    locker->row->ending = 1;
    locker->refs++;
    fiber_spawn("client-unlock", end_fiber, locker);
}

/* His program was killed, and the server may still give him the lock (X3 in dropped.c). */
static bool is_asked_in_vain(const struct client_locker *locker)
{
    return locker->asker && locker->asker->dropped;
}

/* False: he has nothing to give back. */
static bool end_begin(struct client_locker *locker)
{
    if (locker->row->ending)
        return true;
    if (locker_held(locker).count == 0 && !locker->row->lost && !is_asked_in_vain(locker))
        return false;
    end(locker);
    return true;
}

bool client_has_locks(const struct client_file *file, uint64_t owner)
{
    return locker_find(file->client, file->inode->ino, owner, false) != NULL;
}

bool client_may_exclude(const struct client_file *file, uint64_t owner)
{
    const struct range_lock all = {0, RANGE_LAST_MAX, RANGE_SHARED, 0};
    const struct client_locker *locker = locker_find(file->client, file->inode->ino, owner, false);
    if (!locker)
        return false;
    const struct locker_ranges held = locker_held(locker);
    return locker_told(locker) != 0 || range_locks_against(held.list, held.count, &all);
}

void client_owner_closed(struct client *client, uint64_t ino, uint64_t owner)
{
    const struct client_locker *locker = locker_find(client, ino, owner, false);
    if (locker)
        locker->row->ending = 1;
}

void client_files_restored(struct client *client)
{
    struct htable *lockers = &client->locks.lockers;
    struct htable_node *node;
    for (node = htable_walk(lockers, NULL); node; node = htable_walk(lockers, node)) {
        struct client_locker *locker = container_of(node, struct client_locker, node);
        if (locker->orphan || locker->row->ending) /* O3 in locker.c */
            end(locker);
        locker->orphan = false;
    }
    losses_restore(client);
}

/* Wait until some locks have been given back. False: the deadline has come. */
static may_yield bool await_end(struct client *client, uint64_t deadline_ns)
{
    if (waitq_wait(&client->locks.ended, deadline_ns) == 0)
        return true;
    client_note_in_vain(); /* a program that ends closes one file after the other */
    return false;
}

void client_unlock(struct client_file *file, uint64_t owner)
{
    struct client *client = file->client;
    uint64_t ino = file->inode->ino;
    uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    struct client_locker *locker;
    while ((locker = locker_find(client, ino, owner, false)) && end_begin(locker)) {
        if (!await_end(client, deadline_ns))
            break; /* its fiber goes on */
    }
}

/* Begin to give back what was locked by the file, and say whether somebody still does so. */
static bool closing(const struct client_file *file)
{
    bool any = false;
    for (struct client_locker *locker = NULL; (locker = locker_next_of(file, locker));)
        any |= end_begin(locker);
    return any;
}

void client_locks_close(struct client_file *file)
{
    struct client *client = file->client;
    uint64_t deadline_ns = client_deadline_ns(client, env_now_ns());
    while (closing(file)) {
        if (!await_end(client, deadline_ns))
            break; /* its fiber goes on */
    }
}

/* As closing, for all files that may have been closed. */
static bool closing_all(struct client *client)
{
    struct htable *lockers = &client->locks.lockers;
    uint32_t count = 0;
    for (struct htable_node *node = NULL;
         count < ENDS_MAX && (node = htable_walk(lockers, node));) {
        struct client_locker *locker = container_of(node, struct client_locker, node);
        count += locker->is_closed && end_begin(locker);
    }
    return count > 0;
}

void client_locks_end_closed(struct client *client, uint64_t deadline_ns)
{
    while (env_now_ns() < deadline_ns && closing_all(client))
        (void)waitq_wait(&client->locks.ended, deadline_ns); /* the loop looks */
}

/* ---- losses ------------------------------------------------------------------------------- */

static bool is_unchecked(const struct client_locker *locker, uint64_t round)
{
    const struct kept_locker *row = locker->row;
    const bool any = locker_held(locker).count > 0 || row->call.state == KEPT_SENT;
    return locker->round < round && any && !row->lost && !row->ending;
}

/* Of those whom client_lock_lost asks. Each of the others is checked with his own file. */
static struct client_locker *next_unchecked(const struct client_file *file, uint64_t round)
{
    struct client_locker *locker = locker_last_of(file);
    if (locker && is_unchecked(locker, round))
        return locker;
    for (locker = NULL; (locker = locker_next_of(file, locker));) {
        if (is_unchecked(locker, round))
            break;
    }
    return locker;
}

/* One question. False: no server has answered it. */
static may_yield bool check_once(struct client_locker *locker, int *ret_result)
{
    const struct range_lock nothing = {0};
    bool answered = true;
    *ret_result = 0;
    locker_begin(locker); /* his program may want it, and does not wait for long */
    if (locker_held(locker).count > 0) {
        struct meta_call meta = request_of(locker, RPC_GETLOCK, &nothing);
        meta.req.change = digest_of(locker);
        meta.deadline_ns = env_now_ns() + CHECK_NS;
        *ret_result = meta_call(locker->client, NULL, &meta);
        answered = meta.call.rpc.reply != NULL;
        meta_call_fini(&meta);
    }
    fiber_mutex_unlock(&locker->asking);
    return answered;
}

static may_yield void check(struct client_locker *locker)
{
    uint64_t end_ns = client_duty_end_ns(locker->client);
    int result;
    while (!check_once(locker, &result) && (end_ns == 0 || env_now_ns() < end_ns))
        continue;
    locker->row->lost |= result < 0;
    if (result < 0)
        log_error("client-lock", "ino=%llx pid=%u error=%s effect=\"lock lost: EIO\"",
                  (unsigned long long)locker->ino, locker->row->pid, error_name(result));
}

void client_locks_check(const struct client_file *file)
{
    uint64_t round = ++file->client->locks.rounds;
    struct client_locker *locker;
    while ((locker = next_unchecked(file, round))) {
        locker->round = round;
        locker->refs++;
        check(locker);
        put(locker);
    }
}

bool client_lock_lost(const struct client_file *file)
{
    const struct client_locker *locker = locker_last_of(file);
    if (locker && locker->row->lost)
        return true;
    for (locker = NULL; (locker = locker_next_of(file, locker));) {
        if (locker->row->lost)
            return true;
    }
    return false;
}
