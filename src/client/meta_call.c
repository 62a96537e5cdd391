/* SPDX-License-Identifier: MIT */
/* Metadata requests: packing of names, slots for exactly-once, validation of replies. */
#include "client/client_internal.h"

#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/plant.h"
#include "map/rights.h"

bool attr_plausible(const struct wire_attr *attr)
{
    return attr->ino != 0 && attr->size <= META_FILE_SIZE_MAX && (attr->mode & S_IFMT) != 0 &&
           (!(attr->flags & ATTR_INLINE) || attr->size <= META_INLINE_MAX || !S_ISREG(attr->mode));
}

enum {
    LABEL_MAX = META_XATTR_NAME_MAX + 1 + META_LABEL_MAX, /* it comes as a second name */
    NAMES_MAX = META_NAME_MAX + LABEL_MAX + META_GROUPS_MAX * 4,
};

static bool is_mutating(enum rpc_type type)
{
    enum { READ, CHANGE };
    static const uint8_t does_what[RPC_TYPE_MAX + 1] = {
#define META_VERB(NAME, name, number, does, flags) [number] = does,
#include "format/verb_table.h"
#undef META_VERB
    };
    assert((uint32_t)type <= RPC_TYPE_MAX);
    return does_what[type] == CHANGE;
}

int name_check(struct slice name)
{
    if (name.bytes > META_NAME_MAX)
        return -ENAMETOOLONG;
    if (name.bytes == 0 || memchr(name.data, '/', name.bytes) || memchr(name.data, 0, name.bytes))
        return -EINVAL;
    return 0;
}

/* All of the request's tail but the value. */
static uint32_t pack_names(struct meta_call *meta, const struct client_cred *cred, uint8_t *room)
{
    struct writer writer;
    writer_init(&writer, room, NAMES_MAX);
    writer_put(&writer, meta->name.data, meta->name.bytes);
    writer_put(&writer, meta->name2.data, meta->name2.bytes);
    meta->req.name_bytes = (uint16_t)meta->name.bytes;
    meta->req.name2_bytes = (uint16_t)meta->name2.bytes;
    meta->req.value_bytes = meta->value.bytes;
    if (!cred || cred->checked)
        meta->req.flags |= META_CRED_CHECKED;
    if (cred && cred->yields)
        meta->req.flags |= META_YIELDS;
    if (cred) {
        meta->req.group_count = (uint8_t)MIN(cred->group_count, (uint32_t)META_GROUPS_MAX);
        writer_put(&writer, cred->groups, meta->req.group_count * sizeof(uint32_t));
        meta->req.uid = cred->uid;
        meta->req.gid = cred->gid;
        meta->req.umask = cred->umask & 0777;
    }
    assert(writer_ok(&writer)); /* the verbs check their arguments */
    return (uint32_t)writer_bytes(&writer);
}

static int unpack_reply(struct meta_call *meta)
{
    struct slice tail;
    if (!rpc_reply_body(&meta->call.rpc, &meta->rep, sizeof meta->rep, &tail) ||
        meta->rep.tail_bytes > tail.bytes)
        return -ERR_CORRUPT_WIRE;
    meta->tail = slice_of(tail.data, meta->rep.tail_bytes);
    return 0;
}

static void note_change(struct client *client, uint64_t ino, const struct map_ask *call,
                        const struct log_position *end)
{
    struct client_inode *inode = client_inode_take(client, ino);
    client_dirty_note(inode, call, end);
    client_inode_put(inode);
}

/* Note an acknowledged change with each inode whose fsync has to cover it: the one that the request
 * names first (for names: their directory), the second one, and one that was made. */
static void note_changes(struct client *client, const struct meta_call *meta, bool answered)
{
    const struct wire_attr *attr = &meta->rep.attr;
    const struct log_position end = answered ? meta->rep.end : CLIENT_END_UNKNOWN;
    note_change(client, meta->req.ino, &meta->call, &end);
    if (meta->req.ino2 && meta->req.ino2 != meta->req.ino)
        note_change(client, meta->req.ino2, &meta->call, &end);
    if (answered && meta->rep.attr_valid && attr_plausible(attr) && attr->ino != meta->req.ino)
        note_change(client, attr->ino, &meta->call, &end);
}

/* That was between our question and now. */
void client_learn_clock(struct client *client, struct file_time then, uint64_t asked_ns)
{
    uint64_t ahead_ns = then.ns - file_time_at(env_wall_ns()).ns; /* whatever a server says */
    int64_t earliest = (int64_t)ahead_ns, latest = (int64_t)(ahead_ns + env_now_ns() - asked_ns);
    client->clock_ns = MAX(earliest, MIN(latest, client->clock_ns));
}

/* After a change, the directories that it named are as the answer says, or unknown. */
static void learn_dirs(struct client *client, const struct meta_call *meta, bool answered,
                       uint64_t asked_ns)
{
    const struct wire_attr *attr = &meta->rep.dir_attr;
    known_forget_dir(client, meta->req.ino);
    if (meta->req.ino2)
        known_forget_dir(client, meta->req.ino2);
    const bool told = answered && meta->rep.dir_attr_valid && attr->ino == meta->req.ino &&
                      attr_plausible(attr) && S_ISDIR(attr->mode);
    shards_changed(client, meta, told ? attr : NULL);
    if (told && !(attr->flags & ATTR_SPLIT))
        known_learn_dir(client, attr, asked_ns);
    if (told && !meta->is_local) /* a directory has the time at which a server has changed it */
        client_learn_clock(client, attr->mtime, asked_ns);
}

/* A process before this one had the answer already. */
static int answered_before(struct meta_call *meta, const struct kept_call *kept)
{
    meta->asked_ns = 0;
    meta->rep = kept->rep;
    meta->rep.tail_bytes = 0;                         /* changes are answered without */
    meta->rep.attr.flags &= ATTR_INLINE | ATTR_SPLIT; /* leases may have been recalled since */
    meta->tail = (struct slice){0};
    meta->call = (struct map_ask){
        .answered_by_group = kept->group,
        .answered_by_epoch = kept->epoch,
        .cold_starts = kept->cold_starts,
    };
    return kept->status;
}

/* What a change has while it is under way. */
struct stamp {
    struct client_slot slot; /* seq 0: none */
    struct kept_call *kept;  /* its note; or NULL */
};

/* Give the change a slot in the group that meta->call goes to, unless it has one there. Other
 * changes may wait for a recall, and the recall for a batch of steps. So they leave a slot for each
 * batch. Errors as client_call_change. */
static may_yield int stamp_request(struct client *client, struct meta_call *meta,
                                   struct stamp *stamp)
{
    const uint32_t spare = client->delegated && meta->type != RPC_BATCH ? KEPT_BATCHES : 0;
    const int group = client_await_home(client, &meta->call);
    if (group < 0)
        return group;
    if (stamp->slot.group == (uint32_t)group) {
        if (stamp->kept)
            stamp->kept->req.meta.shard = meta->req.shard;
        return 0;
    }
    if (stamp->slot.seq != 0) { /* X1 of shards.c */
        kept_refused(stamp->kept);
        slot_give(&client->slots, stamp->slot);
        stamp->slot = (struct client_slot){0};
    }
    if (!slot_take(&client->slots, (uint32_t)group, spare, meta->deadline_ns, &stamp->slot)) {
        client_note_in_vain();
        return -EIO;
    }
    meta->req.slot = (uint32_t)stamp->slot.index;
    meta->req.slot_seq = stamp->slot.seq;
    stamp->kept = kept_note_meta(meta->type, &meta->req, stamp->slot.group,
                                 stamp->kept ? stamp->kept : meta->kept);
    return 0;
}

/* What the request leans on is void, and nothing that was sent before happens any more (F3 in
 * map/fence.c). But an attempt may have been served before that. */
static may_yield int ask_if_done(struct client *client, struct meta_call *meta)
{
    meta->req.flags |= META_RETRY | META_ASK;
    meta->call.leans_on = 0;
    int result = client_call_change(client, &meta->call, META_ASK);
    return result == -ERR_CANCELED ? -ERR_REVOKED : result;
}

/* Requests for bytes are judged by what this client has open (data/cap.c). Under a key that
 * renumbers, others are, too (C2 of meta/ancestor.c). */
static void show_cap(struct client *client, struct meta_call *meta)
{
    const bool writes =
        meta->type == RPC_INLINE_WRITE || meta->type == RPC_GROW || meta->type == RPC_TRUNCATE;
    if (!writes && meta->type != RPC_INLINE_READ &&
        (meta->req.cap.mac != 0 || !map_rights_renumber(client_rights(client))))
        return;
    const struct client_inode *inode =
        client_inode_find(client, meta->type == RPC_LINK ? meta->req.ino2 : meta->req.ino);
    if (inode)
        meta->req.cap = !writes && inode->reads.mac ? inode->reads : inode->writes;
}

/* Servers may begin to flush with the change that an fsync waits for (group/flush.c). */
static void announce_sync(struct client *client, struct meta_call *meta)
{
    if (meta->type != RPC_GROW && meta->type != RPC_INLINE_WRITE)
        return;
    const struct client_inode *inode = client_inode_find(client, meta->own_ino);
    if (inode && inode->behind.syncs > 0)
        meta->req.flags |= META_SYNC_FOLLOWS;
}

/* An OPEN registers a file, and may simply be repeated. */
static may_yield int call_shard(struct client *client, struct meta_call *meta)
{
    if (meta->optional)
        return client_call_optional(client, &meta->call);
    if (is_mutating(meta->type))
        return client_call_change(client, &meta->call, META_ASK);
    if (meta->type == RPC_OPEN)
        return client_call_change(client, &meta->call, 0);
    return client_call(client, &meta->call);
}

/* Send the request until a shard takes it (X1 of shards.c). */
static may_yield int call_shards(struct client *client, struct meta_call *meta, struct stamp *stamp)
{
    for (uint32_t bounces = 0;; bounces++) {
        meta->call.ino = shard_ino(meta->req.ino, meta->req.shard);
        const bool has_stamp = bounces == 0 && stamp->slot.seq != 0; /* of an earlier process */
        int result = is_mutating(meta->type) && !has_stamp ? stamp_request(client, meta, stamp) : 0;
        if (result < 0)
            return result;
        announce_sync(client, meta);
        const uint32_t pins = pins_flag(client, meta->type); /* no kept call has it */
        meta->req.flags |= pins;
        result = call_shard(client, meta);
        const bool asks = result == -ERR_REVOKED && is_mutating(meta->type) &&
                          meta->call.attempts > 0 && !PLANT(CLIENT_DONE_UNASKED);
        if (asks)
            result = ask_if_done(client, meta);
        meta->req.flags &= ~pins;
        if (asks || result != -ERR_ELSEWHERE || meta->type == RPC_GETATTR)
            return result;
        if (!shards_bounced(client, meta->own_ino, meta, bounces))
            return -EIO;
        map_ask_fini(&meta->call);
        meta->req.shard = shards_route(client, meta->own_ino, meta);
    }
}

/* I10 in client.c. Does the server refuse the change, or is nothing lost, if it comes twice? */
static bool is_guarded(const struct meta_call *meta)
{
    return meta->type == RPC_BATCH || meta->type == RPC_LOCK || meta->type == RPC_GROW ||
           (meta->req.flags & META_UNCHANGED);
}

/* Callers take these errors to mean that nothing has happened, and may begin anew. */
static bool says_undone(int result)
{
    return result == -ERR_CANCELED || result == -ERR_REVOKED || result == -ERR_TRUNCATED;
}

/* kept: the same call of an earlier process, or NULL. */
static may_yield int call_servers(struct client *client, struct meta_call *meta, struct slice names,
                                  struct kept_call *kept)
{
    const uint64_t asked_ns = meta->asked_ns;
    struct stamp stamp = {.kept = kept};
    meta->req.shard = shards_route(client, meta->own_ino, meta);
    if (kept) {
        stamp.slot = slot_of_call(kept);
        meta->req = kept->req.meta;
        meta->req.flags |= META_RETRY;
    } else if (is_mutating(meta->type)) {
        client_linger_room(client);
    }
    meta->call = (struct map_ask){
        .type = meta->type,
        .route = MAP_ROUTE_INO,
        .body = &meta->req,
        .tail = {names, meta->value},
        .retry_flags = &meta->req.flags,
        .retry_flag = META_RETRY,
        .forgotten_flag = is_mutating(meta->type) && !is_guarded(meta) ? META_ASK : 0,
        .deadline_ns = meta->deadline_ns,
        .leans_on = meta->leans_on,
    };
    if (meta->req.age_ns) { /* an age as of now: it grows until the request is sent */
        meta->call.age_ns = &meta->req.age_ns;
        meta->call.happened_ns = asked_ns - meta->req.age_ns;
    }
    int result = call_shards(client, meta, &stamp);
    const bool has_slot = stamp.slot.seq != 0;
    if (has_slot && meta->call.forgotten && says_undone(result))
        result = client_call_forgotten(&meta->call);
    bool acknowledged = result >= 0;
    if (acknowledged)
        result = unpack_reply(meta);
    if (result == 0 && (meta->req.flags & META_LEASE))
        client->lessors[meta->call.answered_by_group] = meta->call.ino;
    if (result == 0 && meta->type == RPC_MKDIR)
        pins_made_dir(client, meta);
    if (result == 0 && meta->rep.flush_ms > 0)
        client_flush_ahead(client, meta->rep.flush_ms * NS_PER_MS);
    if (has_slot) {
        if (acknowledged && meta->type != RPC_LOCK) /* no fsync waits for a lock */
            note_changes(client, meta, result == 0);
        kept_answer(stamp.kept, result, &meta->call, &meta->rep);
        slot_give(&client->slots, stamp.slot);
        learn_dirs(client, meta, result == 0, asked_ns);
    }
    return result;
}

static may_yield int pass_image(struct client *client, struct meta_call *meta, struct slice names,
                                struct kept_call *kept)
{
    const bool changes = is_mutating(meta->type);
    int result = delegated_before(client, meta, changes);
    if (result == 0 || kept) /* its slot has to be given back */
        result = call_servers(client, meta, names, kept);
    if (changes)
        delegated_after(client, meta, result);
    return result;
}

/* With inode numbers as servers know them. */
static may_yield int call(struct client *client, const struct client_cred *cred,
                          struct meta_call *meta)
{
    const bool changes = is_mutating(meta->type);
    uint8_t room[NAMES_MAX];
    struct slice names = slice_of(room, pack_names(meta, cred, room));
    meta->asked_ns = env_now_ns();
    meta->req.session = client->session;
    if (!client->options.believe_ns && !client->options.brief)
        meta->req.flags |= META_LEASE;
    if (client->options.applies)
        meta->req.flags |= META_APPLIES;
    if ((meta->req.flags & META_OPEN) && !meta->req.open_id)
        meta->req.open_id = kept_open_id(client);
    if (changes && !meta->deadline_ns)
        meta->deadline_ns = client_deadline_ns(client, meta->asked_ns); /* I2: waits count */
    struct kept_call *kept = changes && !meta->kept ? kept_find_meta(meta->type, &meta->req) : NULL;
    if (kept && kept->state == KEPT_ANSWERED)
        return answered_before(meta, kept);
    int result = kept ? DELEGATED_ASK : delegated_answer(client, cred, meta, names);
    const bool is_own =
        changes && meta->type != RPC_BATCH && (result == 0 || result == DELEGATED_ASK);
    if (is_own)
        known_own_begins(client, meta);
    if (result == DELEGATED_ASK)
        result = pass_image(client, meta, names, kept);
    else if (is_own)
        learn_dirs(client, meta, true, meta->asked_ns);
    if (is_own)
        known_own_ends(client, meta);
    return result;
}

/* Only calls of programs have credentials (X2 in dropped.c). */
static may_yield int call_in_turn(struct client *client, const struct client_cred *cred,
                                  struct meta_call *meta)
{
    struct client_change change;
    if (!cred || !is_mutating(meta->type))
        return call(client, cred, meta);
    int result = client_change_begin(&change, client, meta->req.ino, meta->req.ino2);
    if (result == 0)
        result = call(client, cred, meta);
    client_change_end(&change);
    return result;
}

int meta_call_shard(struct client *client, const struct client_cred *cred, struct meta_call *meta)
{
    meta->own_ino = meta->req.ino;
    show_cap(client, meta);
    int result = client_past_ask(client, meta, is_mutating(meta->type));
    if (result == 0)
        result = call_in_turn(client, cred, meta);
    client_past_answered(client, meta, meta->own_ino, result);
    return result;
}

void meta_call_optional(struct meta_call *meta)
{
    meta->optional = true;
    meta->deadline_ns = env_now_ns() + CLIENT_OPTIONAL_NS;
}

int meta_call(struct client *client, const struct client_cred *cred, struct meta_call *meta)
{
    if (meta->type == RPC_GETATTR)
        meta->req.shard = shards_near(client, cred, meta->req.ino);
    int result = meta_call_shard(client, cred, meta);
    if (result == -ERR_ELSEWHERE) { /* only GETATTR is not sent on */
        meta_call_fini(meta);
        meta->req.shard = 0;
        result = meta_call_shard(client, cred, meta);
    }
    if (result < 0 || !meta->rep.attr_valid || !(meta->rep.attr.flags & ATTR_SPLIT))
        return result;
    if (cred && cred->passes)
        return 0;
    if (meta->type == RPC_READDIR && meta->req.offset > 0) { /* the first page has told them */
        meta->rep.attr_valid = 0;
        return 0;
    }
    const bool unleased = meta->type == RPC_READDIR && !(meta->rep.attr.flags & ATTR_LEASED);
    result = shards_sum(client, cred, meta->deadline_ns, &meta->rep.attr);
    if (unleased) /* a later lease does not cover the page's names */
        meta->rep.attr.flags &= ~(uint32_t)ATTR_LEASED;
    return result;
}

void meta_call_fini(struct meta_call *meta)
{
    map_ask_fini(&meta->call);
}

/* getattr_root in op_lookup.c gives these in an outage. */
static void keep_root(struct client *client, const struct wire_attr *attr)
{
    if (attr->ino != client->root_ino || client->options.true_root)
        return;
    struct wire_attr root = *attr;
    root.flags &= ATTR_LASTING; /* no lease; client_may needs ATTR_ACL */
    kept_root_note(client, &root);
}

int meta_call_attr(struct client *client, const struct client_cred *cred, struct meta_call *meta,
                   struct wire_attr *ret_attr)
{
    int result = meta_call(client, cred, meta);
    if (result == 0 && (!meta->rep.attr_valid || !attr_plausible(&meta->rep.attr)))
        result = -ERR_CORRUPT_WIRE;
    if (result == 0) {
        known_learn(client, meta, meta->asked_ns);
        *ret_attr = meta->rep.attr;
        client_show(client, ret_attr);
        keep_root(client, ret_attr);
    }
    meta_call_fini(meta);
    return result;
}

int meta_call_change(struct client *client, const struct client_cred *cred, struct meta_call *meta)
{
    const uint64_t ino = meta->req.ino;
    struct wire_attr attr;
    known_change_begins(client, ino);
    int result = meta_call_attr(client, cred, meta, &attr);
    known_change_ends(client, ino);
    return result;
}

int meta_call_plain(struct client *client, const struct client_cred *cred, struct meta_call *meta)
{
    int result = meta_call(client, cred, meta);
    meta_call_fini(meta);
    return result;
}
