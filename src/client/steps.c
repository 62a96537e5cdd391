/* SPDX-License-Identifier: MIT */
/* The steps that the client has taken in delegated directories, until they are sent (theory in
 * delegated.c).
 *
 * The steps of a group lie in a list of batches. A fiber of the group sends one request at a time:
 * SEND_NS after the first step, or when a batch is full, or when somebody waits.
 *
 *     kept_batch.bytes:  | have happened | on their way | wait |   free   |
 *                        0              sent          flying  used
 *
 * A request that is refused is sent again with half of its steps, and so on. Only a step that is
 * refused alone is lost. The later steps of its files are refused, too: they expect its change, and
 * must not take that of another mount for it.
 *
 * Death at any instruction. kept_steps.count makes a step valid, together with the answer that is
 * noted for it (kept.c). flying changes only while no call is noted, so the next process can ask
 * whether the call has happened, and go on from flying or from sent. */
#include "client/delegated_internal.h"

#include "base/log.h"
#include "base/plant.h"

enum { TURNS_MAX = BATCH_DIRS_MAX / 2 - 4 }; /* a directory and its parent count */
#define SEND_NS (5 * NS_PER_MS)
#define EVER_NS (365 * 86400 * NS_PER_S)

#define publish(word, value) __atomic_store_n(word, value, __ATOMIC_RELEASE)

static uint32_t room_for(uint32_t tail_bytes)
{
    return (uint32_t)sizeof(struct wire_step) + (uint32_t)round_up(tail_bytes, 8u);
}

/* ---- what has become of a request ------------------------------------------------------------ */

/* The server does not have what the image said of the inode. */
static void forget(struct client *client, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(client, ino);
    struct kept_steps *kept = client->delegated->kept;
    kept->refused[kept->refusals % KEPT_REFUSED] = ino;
    publish(&kept->refusals, kept->refusals + 1);
    known_disown(client, ino);
    if (inode)
        loss_note(inode, -EIO);
    else
        loss_count(client);
}

/* The image has counted a change of the file that has not happened. */
static void doom(struct delegated_group *group, uint64_t ino)
{
    struct client_inode *inode = client_inode_find(group->client, ino);
    const uint64_t never = UINT64_MAX;
    const struct step_batch *batch;
    if (inode)
        behind_disown(inode);
    list_for_each (batch, &group->batches, link) {
        struct kept_batch *kept = batch->kept;
        struct reader reader;
        struct wire_step step;
        struct slice tail;
        reader_init(&reader, kept->bytes + kept->flying, kept->used - kept->flying);
        for (uint32_t at = kept->flying; wire_step_next(&reader, &step, &tail);
             at = kept->used - (uint32_t)reader_left(&reader)) {
            if (step.change != 0 && wire_step_subject(&step) == ino)
                memcpy(kept->bytes + at + offsetof(struct wire_step, change), &never, sizeof never);
        }
    }
}

static void lose(struct delegated_group *group, const struct wire_step *step, struct slice tail,
                 int error)
{
    const uint64_t inos[] = {step->req.ino, step->req.ino2, step->made};
    for (uint32_t i = 0; i < ARRAY_COUNT(inos); i++) {
        if (inos[i] != 0)
            forget(group->client, inos[i]);
    }
    const uint64_t touched[] = {step->req.ino, step->req.ino2, step->named, step->named2};
    for (uint32_t i = 0; i < ARRAY_COUNT(touched); i++) {
        if (touched[i] != 0)
            doom(group, touched[i]);
    }
    log_warn("client-step",
             "request=%s ino=%llx name_bytes=%u error=%s effect=\"the change is lost; the next "
             "fsync of its file or directory tells\"",
             rpc_row(step->type)->name, (unsigned long long)step->req.ino,
             MIN((uint32_t)step->req.name_bytes, tail.bytes), error_name(error));
    delegation_end_all(group);
}

static void note_step(struct client *client, const struct wire_step *step,
                      const struct meta_call *meta)
{
    const uint64_t inos[] = {step->req.ino, step->req.ino2, step->made};
    for (uint32_t i = 0; i < ARRAY_COUNT(inos); i++) {
        if (inos[i] == 0)
            continue;
        struct client_inode *inode = client_inode_take(client, inos[i]);
        client_dirty_note(inode, &meta->call, &meta->rep.end);
        client_inode_put(inode);
    }
}

/* The steps in flight have happened, or the one was refused. meta NULL: an earlier process sent
 * them. */
static void land(struct delegated_group *group, struct kept_batch *kept,
                 const struct meta_call *meta, int result)
{
    struct delegated *all = group->client->delegated;
    struct reader reader;
    struct wire_step step;
    struct slice tail;
    reader_init(&reader, kept->bytes + kept->sent, kept->flying - kept->sent);
    while (wire_step_next(&reader, &step, &tail)) {
        struct image_inode *file = image_find(all, wire_step_subject(&step));
        group->sent++;
        if (result < 0)
            lose(group, &step, tail, result);
        else if (meta)
            note_step(group->client, &step, meta);
        if (file && !image_is_dir(file) && file->attr.nlink == 0 && file->last <= group->sent)
            image_file_free(file);
    }
    publish(&kept->sent, kept->flying);
    waitq_wake_all(&group->wait);
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Set flying behind so many steps at most. Returns how many. */
static uint32_t choose(struct kept_batch *kept, uint32_t width)
{
    struct reader reader;
    struct wire_step step;
    struct slice tail;
    uint32_t count = 0;
    reader_init(&reader, kept->bytes + kept->sent, kept->used - kept->sent);
    while (count < width && wire_step_next(&reader, &step, &tail))
        count++;
    publish(&kept->flying, kept->used - (uint32_t)reader_left(&reader));
    return count;
}

/* Programs were told that the steps have happened, so a request is never given up. */
static may_yield void send_some(struct delegated_group *group, struct kept_batch *kept)
{
    struct client *client = group->client;
    const uint32_t count = choose(kept, group->width);
    struct meta_call meta = {
        .type = RPC_BATCH,
        .req = {.ino = group->ino, .mode = delegation_wants(group)},
        .value = slice_of(kept->bytes + kept->sent, kept->flying - kept->sent),
        .deadline_ns = env_now_ns() + EVER_NS,
        .kept = &kept->call,
    };
    const int result = meta_call(client, NULL, &meta);
    struct wire_leased leased;
    if (result == 0)
        delegation_learn(group, &meta);
    for (uint32_t at = 0; result == 0 && at + sizeof leased <= meta.tail.bytes;
         at += sizeof leased) {
        memcpy(&leased, (const uint8_t *)meta.tail.data + at, sizeof leased);
        delegated_learn_objects(client, &leased);
    }
    if (result == 0 || count == 1)
        land(group, kept, &meta, result);
    group->width =
        result == 0 ? MIN(2 * group->width, (uint32_t)BATCH_STEPS_MAX) : MAX(count / 2, 1u);
    publish(&kept->call.state, KEPT_NONE);
    meta_call_fini(&meta);
}

/* An earlier process has sent steps, and may not have heard of them. */
static may_yield void settle(struct delegated_group *group, struct kept_batch *kept)
{
    if (kept->call.state == KEPT_SENT)
        kept_ask(group->client, &kept->call, env_now_ns() + EVER_NS);
    if (kept->call.status == 0 && !PLANT(CLIENT_STEPS_TWICE)) {
        const struct map_ask answer = {.answered_by_group = kept->call.group,
                                       .cold_starts = kept->call.cold_starts};
        client_dirty_note(group->client->before, &answer, &kept->call.rep.end);
        land(group, kept, NULL, 0);
    }
    publish(&kept->call.state, KEPT_NONE);
}

static bool is_due(const struct delegated_group *group, const struct step_batch *batch)
{
    return batch->link.next != &group->batches || group->hurried > group->sent ||
           env_now_ns() >= batch->since_ns + SEND_NS;
}

static may_yield void sender_fiber(void *arg)
{
    struct delegated_group *group = arg;
    struct delegated *all = group->client->delegated;
    while (!list_empty(&group->batches)) {
        struct step_batch *batch = list_first(&group->batches, struct step_batch, link);
        struct kept_batch *kept = batch->kept;
        if (kept->call.state != KEPT_NONE) {
            settle(group, kept);
        } else if (kept->sent == kept->used) {
            publish(&kept->group, 0);
            list_remove(&batch->link);
            list_push_front(&all->free_batches, &batch->link);
            waitq_wake_all(&all->batch_wait);
        } else if (is_due(group, batch)) {
            const uint64_t began_ns = env_now_ns();
            send_some(group, kept);
            if (kept->sent == kept->flying && group->width == BATCH_STEPS_MAX)
                batch->since_ns = began_ns; /* of those that have come meanwhile */
        } else {
            (void)waitq_wait(&group->kick, batch->since_ns + SEND_NS);
        }
    }
    group->sends = false;
}

static void kick(struct delegated_group *group)
{
    if (!group->sends)
        fiber_spawn("client-steps", sender_fiber, group);
    group->sends = true;
    waitq_wake_all(&group->kick);
}

bool steps_send(struct delegated_group *group, uint64_t number, uint64_t deadline_ns)
{
    if (number > group->hurried) {
        group->hurried = number;
        waitq_wake_all(&group->kick);
    }
    while (group->sent < number) {
        if (!client_wait(&group->wait, deadline_ns))
            return false;
    }
    return true;
}

/* ---- adding ---------------------------------------------------------------------------------- */

/* The batch that takes the step; NULL: a new one has to. */
static struct step_batch *open_batch(const struct delegated_group *group, uint32_t bytes,
                                     uint64_t dir)
{
    if (list_empty(&group->batches))
        return NULL;
    struct step_batch *batch = list_last(&group->batches, struct step_batch, link);
    const bool fits = batch->kept->used + room_for(bytes) <= BATCH_BYTES_MAX &&
                      batch->count < BATCH_STEPS_MAX &&
                      batch->turns + (dir != batch->dir) <= TURNS_MAX;
    return fits ? batch : NULL;
}

bool steps_have_room(const struct delegated_group *group, uint32_t bytes, uint64_t dir)
{
    return open_batch(group, bytes, dir) || !list_empty(&group->client->delegated->free_batches);
}

bool steps_await_room(struct client *client, uint64_t deadline_ns)
{
    return client_wait(&client->delegated->batch_wait, deadline_ns);
}

static struct step_batch *batch_new(struct delegated_group *group)
{
    struct delegated *all = group->client->delegated;
    struct step_batch *batch =
        list_entry(list_pop_front(&all->free_batches), struct step_batch, link);
    struct kept_batch *kept = batch->kept;
    *batch = (struct step_batch){.kept = kept, .since_ns = env_now_ns()};
    kept->used = kept->sent = kept->flying = 0;
    kept->first = all->kept->count + 1;
    kept->last = 0;
    publish(&kept->group, group->id);
    list_push_back(&group->batches, &batch->link);
    kick(group);
    return batch;
}

void steps_add(struct delegated_group *group, struct wire_step *step, struct slice names,
               const struct meta_call *meta, uint64_t dir)
{
    struct delegated *all = group->client->delegated;
    const uint64_t number = all->kept->count + 1;
    step->req.body.fixed_bytes = sizeof step->req;
    step->bytes = names.bytes + meta->value.bytes;
    struct step_batch *batch = open_batch(group, step->bytes, dir);
    if (!batch)
        batch = batch_new(group);
    struct kept_batch *kept = batch->kept;
    struct writer writer;
    static const uint8_t padding[8];
    writer_init(&writer, kept->bytes + kept->used, room_for(step->bytes));
    writer_put(&writer, step, sizeof *step);
    writer_put(&writer, names.data, names.bytes);
    writer_put(&writer, meta->value.data, meta->value.bytes);
    writer_put(&writer, padding, writer_left(&writer));
    struct kept_call *call = kept_note_step(meta, number);
    publish(&kept->before, kept->used);
    publish(&kept->last, number);
    publish(&kept->used, kept->used + room_for(step->bytes));
    publish(&all->kept->count, number);
    if (call)
        publish(&call->state, KEPT_ANSWERED);
    batch->count++;
    batch->turns += (dir != batch->dir) + (step->type == RPC_RENAME || step->type == RPC_LINK);
    batch->dir = dir;
    group->taken++;
}

/* ---- what an earlier process has left (V7) --------------------------------------------------- */

static void restore(struct client *client, struct step_batch *batch)
{
    struct kept_steps *all = client->delegated->kept;
    struct kept_batch *kept = batch->kept;
    struct delegated_group *group =
        delegated_group_take(client, kept->group, all->groups[kept->group]);
    struct reader reader;
    struct wire_step step;
    struct slice tail;
    if (kept->last > all->count) {
        publish(&kept->used, kept->before);
        publish(&kept->last, 0);
    }
    if (kept->call.state == KEPT_SENT)
        slot_reserve(&client->slots, &kept->call);
    reader_init(&reader, kept->bytes + kept->sent, kept->used - kept->sent);
    while (wire_step_next(&reader, &step, &tail))
        group->taken++;
    group->left = group->hurried = group->taken;
    batch->count = BATCH_STEPS_MAX;
    list_push_back(&group->batches, &batch->link);
    kick(group);
}

void steps_begin(struct client *client)
{
    struct delegated *all = client->delegated;
    list_init(&all->free_batches);
    waitq_init(&all->batch_wait);
    for (uint32_t i = 0; i < KEPT_BATCHES; i++) {
        all->batches[i].kept = &all->kept->batches[i];
        list_init(&all->batches[i].link);
        if (all->batches[i].kept->group == 0)
            list_push_back(&all->free_batches, &all->batches[i].link);
    }
    for (;;) {
        struct step_batch *oldest = NULL;
        for (struct step_batch *batch = all->batches; batch < all->batches + KEPT_BATCHES;
             batch++) {
            if (list_empty(&batch->link) && (!oldest || batch->kept->first < oldest->kept->first))
                oldest = batch;
        }
        if (!oldest)
            return;
        restore(client, oldest);
    }
}
