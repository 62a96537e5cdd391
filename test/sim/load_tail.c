/* SPDX-License-Identifier: MIT */
/* Logs: all mounts append records, of a line or of several objects, and follow the file as
 * `tail -f` does, judging every byte. A kernel cuts what a program writes at once into parts of a
 * MiB; each is a record here.
 *
 * A record says in its first bytes which it is; the others follow from that and from their place in
 * it, and none is NUL. So a reader that begins at the start knows what each further byte has to be.
 *
 *  T1. A log is a sequence of whole records. No record is there twice; none stands behind one
 *      that began after its end. While an append is under way, its first part may be the end.
 *  T2. What was acknowledged before the log was opened is there; and, if it was open already, what
 *      was acknowledged a ttl ago.
 *  T3. Parts of one write stand together, as long as no damage is done to anything.
 *  T4. An append that got no answer is there as a whole or not at all. One that was refused for
 *      want of space is not. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "kernel.h"
#include "world.h"

enum {
    LOGS = 2, /* at a time */
    LOG_RECORDS_MAX = 200,
    LOG_BYTES_MAX = 12 << 20,
    HEAD_BYTES = 8,
    LINE_BYTES_MAX = 400,
    PAGE_BYTES_MAX = 20000,
    PART_BYTES = 1 << 20,
    PARTS_MAX = 4,
    READ_BYTES_MAX = 1 << 20,
    CHUNK_BYTES = 4096,
    NO_RECORD = LOG_RECORDS_MAX,
};

struct record {
    uint32_t bytes;
    uint64_t begin_ns;
    uint64_t end_ns; /* UINT64_MAX: no answer */
    uint32_t after;  /* it continues this one; NO_RECORD: none */
    bool refused;
};

struct log {
    uint64_t ino;
    uint32_t number;
    uint32_t count;
    uint64_t bytes; /* of all records */
    struct record records[LOG_RECORDS_MAX];
};

/* Somebody who follows a log. */
struct tail {
    struct log *log;
    struct client_file *open; /* on the host's heap; NULL: closed */
    uint32_t life;            /* of the client */
    uint64_t opened_ns;
    uint64_t offset;
    uint32_t record; /* it stands in this one, or NO_RECORD */
    uint32_t at;     /* so many bytes of it are behind it */
    uint32_t last;   /* the record before */
    uint64_t latest_begin_ns;
    bool seen[LOG_RECORDS_MAX];
};

struct own {
    struct log *now[LOGS];
    uint32_t made;
    struct tail tails[SCENARIO_CLIENTS_MAX];
};

static struct own *own_of(struct world *world)
{
    return world->own[LOAD_TAIL];
}

/* ---- contents ------------------------------------------------------------------------------- */

static uint64_t head_of(uint32_t log, uint32_t record)
{
    uint64_t number = (uint64_t)log << 8 | record, head = 0;
    number |= (hash_u64(number) & 0xffffff) << 32;
    for (uint32_t i = 0; i < HEAD_BYTES; i++)
        head |= ((number >> 7 * i & 0x7f) << 1 | 1) << 8 * i;
    return head;
}

/* Bytes from to from + count of a record. */
static void fill(uint8_t *out, uint32_t log, uint32_t record, uint32_t from, uint32_t count)
{
    uint64_t head = head_of(log, record);
    for (uint32_t done = 0; done < count;) {
        uint32_t index = (from + done) / HEAD_BYTES, skip = (from + done) % HEAD_BYTES;
        uint64_t word = index ? hash_u64(head + index) | 0x0101010101010101ull : head;
        uint32_t run = MIN(HEAD_BYTES - skip, count - done);
        memcpy(out + done, (const uint8_t *)&word + skip, run);
        done += run;
    }
}

/* The record that begins with these bytes, or NO_RECORD. */
static uint32_t record_of(const struct log *log, const uint8_t *bytes)
{
    uint64_t head;
    memcpy(&head, bytes, sizeof head);
    for (uint32_t i = 0; i < log->count; i++) {
        if (head == head_of(log->number, i))
            return i;
    }
    return NO_RECORD;
}

/* ---- following ------------------------------------------------------------------------------ */

static void complain(struct world *world, const struct tail *tail, const char *what)
{
    const struct log *log = tail->log;
    for (uint32_t i = 0; i < log->count; i++) {
        const struct record *record = &log->records[i];
        printf("  record %u: %u bytes, from %.6f to %.6f%s%s\n", i, record->bytes,
               (double)record->begin_ns / 1e9,
               record->end_ns == UINT64_MAX ? 0.0 : (double)record->end_ns / 1e9,
               record->refused ? ", refused" : "", tail->seen[i] ? ", seen" : "");
    }
    if (tail->record == NO_RECORD)
        world_fail(world, "/log%u, byte %llu, where a record begins: %s", log->number,
                   (unsigned long long)tail->offset, what);
    else
        world_fail(world, "/log%u, byte %llu (byte %u of record %u): %s", log->number,
                   (unsigned long long)tail->offset, tail->at, tail->record, what);
}

/* T1, T3 and T4, at the beginning of a record. */
static bool enter(struct world *world, struct tail *tail, const uint8_t *bytes)
{
    uint32_t index = record_of(tail->log, bytes);
    if (index == NO_RECORD) {
        complain(world, tail, *bytes ? "no record begins there" : "NUL, which nobody wrote");
        return false;
    }
    const struct record *record = &tail->log->records[index];
    const struct scenario *scenario = &world->scenario;
    bool calm = (scenario->episodes == 0 || scenario->faults == 0) && !scenario->upgrade;
    tail->record = index;
    tail->at = 0;
    if (tail->seen[index])
        complain(world, tail, "the record is there twice");
    else if (record->end_ns < tail->latest_begin_ns && world_is_sure(world, record->end_ns))
        complain(world, tail, "the record stands behind one that began after its end");
    else if (record->refused)
        complain(world, tail, "the append was refused, and the record is there");
    else if (calm && record->after != NO_RECORD && record->after != tail->last)
        complain(world, tail, "the record does not follow the first part of the same write");
    tail->seen[index] = true;
    tail->last = index;
    tail->latest_begin_ns = MAX(tail->latest_begin_ns, record->begin_ns);
    return !world->failed;
}

/* The next bytes of the log. Returns how many were understood: all but a cut head of a record. */
static uint32_t follow(struct world *world, struct tail *tail, const uint8_t *bytes, uint32_t count)
{
    uint8_t right[CHUNK_BYTES];
    uint32_t done = 0;
    while (done < count && !world->failed) {
        if (tail->record == NO_RECORD &&
            (count - done < HEAD_BYTES || !enter(world, tail, bytes + done)))
            break;
        uint32_t left = tail->log->records[tail->record].bytes - tail->at;
        uint32_t run = MIN(left, (uint32_t)CHUNK_BYTES);
        run = MIN(run, count - done);
        fill(right, tail->log->number, tail->record, tail->at, run);
        if (memcmp(right, bytes + done, run) != 0) {
            uint32_t good = 0;
            while (right[good] == bytes[done + good])
                good++;
            tail->at += good;
            tail->offset += good;
            complain(world, tail,
                     bytes[done + good] ? "bytes of something else" : "NUL, which nobody wrote");
            break;
        }
        done += run;
        tail->offset += run;
        tail->at += run;
        if (run == left)
            tail->record = NO_RECORD;
    }
    return done;
}

/* T2: the tail is at the end of the file. */
static void check_end(struct world *world, const struct tail *tail, uint64_t begin_ns)
{
    for (uint32_t i = 0; i < tail->log->count && !world->failed; i++) {
        const struct record *record = &tail->log->records[i];
        bool certain = record->end_ns < tail->opened_ns ||
                       (record->end_ns != UINT64_MAX && record->end_ns < begin_ns);
        if (certain && (!tail->seen[i] || i == tail->record) &&
            world_is_sure(world, record->end_ns)) {
            printf("record %u:\n", i);
            complain(world, tail, "here the log ends, and lacks what was acknowledged before");
        }
    }
}

/* One read. False: it was the last, for now. */
static bool tail_read(struct world *world, struct tail *tail, uint32_t bytes)
{
    struct client_data data;
    uint64_t begin_ns = world_now_ns(world), before = tail->offset;
    int result = client_read(tail->open, tail->offset, bytes, &data);
    if (result < 0) {
        if (result != -EIO)
            world_fail(world, "read of /log%u: %s", tail->log->number, error_name(result));
        return false;
    }
    uint8_t *copy = malloc(data.bytes + 1);
    client_data_copy(&data, copy);
    (void)follow(world, tail, copy, data.bytes);
    if (data.bytes < bytes)
        check_end(world, tail, begin_ns);
    free(copy);
    client_data_fini(&data);
    return tail->offset > before && !world->failed;
}

static bool tail_open(struct world *world, struct client *client, struct tail *tail)
{
    tail->opened_ns = world_now_ns(world);
    int result = client_open(client, &world_root, tail->log->ino, &tail->open);
    if (result < 0) {
        world_open_failed(world, "/log", tail->log->number, result);
        tail->open = NULL;
    }
    return result == 0;
}

static void step_tail(struct world_client *client, struct log *log)
{
    struct world *world = client->world;
    struct tail *tail = &own_of(world)->tails[client->index];
    if (tail->life != client->lives)
        *tail = (struct tail){.log = log, .life = client->lives, .record = NO_RECORD};
    if (!tail->open && !tail_open(world, client->mount, tail))
        return;
    bool more = tail_read(world, tail, 1 + world_below(world, READ_BYTES_MAX));
    if (more || world_below(world, 4))
        return;
    struct client_file *open = tail->open;
    tail->open = NULL;
    if (tail->log != own_of(world)->now[0] && tail->log != own_of(world)->now[1])
        *tail = (struct tail){.log = log, .life = client->lives, .record = NO_RECORD};
    (void)client_release(open); /* nothing was changed through it */
}

/* ---- appending ------------------------------------------------------------------------------ */

static void replace_log(struct world *world, struct client *client, uint32_t place)
{
    struct own *own = own_of(world);
    uint32_t number = own->made++;
    uint64_t ino = world_new_file(world, client, "log", number);
    if (ino == 0)
        return;
    struct log *log = calloc(1, sizeof *log); /* for the whole run */
    log->number = number;
    log->ino = ino;
    own->now[place] = log;
}

static uint32_t some_bytes(struct world *world)
{
    uint32_t kind = world_below(world, 16);
    if (kind == 0 && !world->scenario.small)
        return HEAD_BYTES + world_below(world, PARTS_MAX * PART_BYTES - HEAD_BYTES);
    return HEAD_BYTES + world_below(world, kind < 4 ? PAGE_BYTES_MAX : LINE_BYTES_MAX);
}

/* One part of a write. False: there is no further one. */
static bool append(struct world_client *client, struct log *log, struct client_file *open,
                   uint32_t bytes, uint32_t after)
{
    struct world *world = client->world;
    uint32_t index = log->count++;
    struct record *record = &log->records[index];
    *record = (struct record){
        .bytes = bytes, .begin_ns = world_now_ns(world), .end_ns = UINT64_MAX, .after = after};
    log->bytes += bytes;
    struct buf *buf = buf_new(bytes);
    fill(buf->data, log->number, index, 0, bytes);
    client->changing = true;
    int result = client_append(open, (struct buf_slice){buf, 0, bytes}, bytes == PART_BYTES);
    client->changing = false;
    buf_put(buf);
    record->refused = world_is_full(world, result);
    if (result == 0)
        record->end_ns = world_now_ns(world);
    else if (result != -EIO && !record->refused)
        world_fail(world, "append to /log%u: %s", log->number, error_name(result));
    world_tell(world, "client%u appends record %u (%u bytes) to log%u: %d", client->index, index,
               bytes, log->number, result);
    return result == 0;
}

static void step_append(struct world_client *client, struct log *log)
{
    struct world *world = client->world;
    struct client_file *open;
    int result = client_open(client->mount, &world_root, log->ino, &open);
    if (result < 0) {
        world_open_failed(world, "/log", log->number, result);
        return;
    }
    uint32_t left = some_bytes(world), after = NO_RECORD;
    const bool locks = client->kernel && left >= PART_BYTES; /* J2 in front/fuse/append.c */
    if (locks)
        kernel_keep_locked(client->kernel, log->ino, true);
    while (left >= HEAD_BYTES && log->count < LOG_RECORDS_MAX) {
        uint32_t bytes = MIN(left, (uint32_t)PART_BYTES), mine = log->count;
        if (!append(client, log, open, bytes, after))
            break;
        after = mine;
        left -= bytes;
    }
    if (locks)
        kernel_keep_locked(client->kernel, log->ino, false);
    (void)client_release(open); /* it has been acknowledged, or not */
}

static void step(struct world_client *client)
{
    struct world *world = client->world;
    uint32_t place = world_below(world, LOGS);
    struct log *log = own_of(world)->now[place];
    if (!log || log->count == LOG_RECORDS_MAX || log->bytes > LOG_BYTES_MAX)
        replace_log(world, client->mount, place);
    else if (world_below(world, 5) < 2)
        step_append(client, log);
    else
        step_tail(client, log);
}

static void setup(struct world *world)
{
    world->own[LOAD_TAIL] = calloc(1, sizeof(struct own));
}

/* Each log once more from its beginning. */
static void finish(struct world *world)
{
    for (uint32_t i = 0; i < LOGS && !world->failed; i++) {
        struct tail *tail = calloc(1, sizeof *tail);
        tail->log = own_of(world)->now[i];
        tail->record = NO_RECORD;
        if (tail->log && tail_open(world, world->client, tail)) {
            while (tail_read(world, tail, READ_BYTES_MAX))
                continue;
            (void)client_release(tail->open); /* the end */
        } else if (tail->log) {
            world_fail(world, "/log%u had no last look", tail->log->number);
        }
        free(tail);
    }
}

const struct load load_tail = {"tail", setup, step, finish, NULL};
