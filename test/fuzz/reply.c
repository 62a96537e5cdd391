/* SPDX-License-Identifier: MIT */
/* Target reply: true programs talk, and one hears something else than the other has said.
 *
 * The input is a list of lies (struct lie, bytes). Each replaces the body or the payload of one
 * true message of its type. The first part may choose a scene (reply_scenes.c). */
#include "reply.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/log.h"
#include "base/mem.h"
#include "client/client_lock.h"
#include "format/wire_net.h"

enum { LIES_MAX = 64, PART_MAX = 16 << 10, LIE_SCENE = 255 };
enum { LIE_REQUEST = 1, LIE_PAYLOAD = 2, LIE_KINDS = 4 };

struct lie {
    uint8_t type;
    /* Its kind, plus LIE_KINDS for each such message that passes first. LIE_SCENE: the row. */
    uint8_t how;
    int16_t status; /* LIE_PAYLOAD: how often the last byte is repeated */
};

/* ---- work ----------------------------------------------------------------------------------- */

static may_yield void work_in_file(struct client *client, uint64_t ino)
{
    const struct client_lock lock = {.owner = 3, .range = {0, 9, RANGE_EXCLUSIVE, 0}};
    const struct client_setattr cut = {.valid = META_SET_SIZE, .size = 5000};
    struct client_lock other = lock;
    struct client_file *file;
    struct wire_attr attr;
    uint64_t offset;
    if (client_open(client, &stage_root, ino, &file) < 0)
        return;
    (void)!client_lock(file, &lock, NULL);
    (void)!client_getlock(file, &other);
    client_unlock(file, lock.owner);
    (void)!client_fallocate(file, 0, 0, 3 * STAGE_LARGE);
    (void)!client_copy(file, 0, file, 2 * STAGE_LARGE, 5000);
    (void)!client_seek(file, 0, true, &offset);
    (void)!client_setattr(client, &stage_root, ino, &cut, &attr);
    (void)!client_release(file);
}

static may_yield void work_on_names(struct client *client, uint64_t dir)
{
    const struct client_place one = stage_place(dir, "one"), two = stage_place(dir, "two"),
                              away = stage_place(CFS_ROOT_INO, "away"),
                              link = stage_place(dir, "link");
    const struct client_readdir list = {.dir = dir, .bytes = 4096, .want_attr = true};
    struct client_dir_page page;
    struct client_dirent entry;
    struct wire_attr attr;
    char target[META_SYMLINK_MAX + 1];
    uint32_t bytes;
    (void)!client_rename(client, &stage_root, &one, &two, 0);
    (void)!client_rename(client, &stage_root, &two, &away, 0);
    if (client_symlink(client, &stage_root, &link, slice_of("away", 4), &attr) == 0)
        (void)!client_readlink(client, &stage_root, attr.ino, target, &bytes);
    if (client_readdir(client, &stage_root, &list, &page) == 0) {
        while (client_dir_next(&page, &entry) > 0)
            continue;
        client_dir_page_fini(&page);
    }
    (void)!client_unlink(client, &stage_root, dir, link.name);
    (void)!client_rmdir(client, &stage_root, CFS_ROOT_INO, slice_of("dir", 3));
}

static may_yield void work_on_attributes(struct client *client, uint64_t ino)
{
    const struct slice name = slice_of("user.name", 9);
    struct wire_statfs space;
    char room[256];
    struct client_bytes value = {.data = room, .room = sizeof room};
    (void)!client_setxattr(client, &stage_root, ino, name, slice_of("value", 5), 0);
    (void)!client_getxattr(client, &stage_root, ino, name, &value);
    (void)!client_listxattr(client, &stage_root, ino, &value);
    (void)!client_removexattr(client, &stage_root, ino, name);
    (void)!client_protect(client, &stage_root, ino, 0);
    (void)!client_statfs(client, &space);
    (void)!client_sync_inode(client, ino);
}

void stage_work(struct client *client)
{
    const struct client_place where = stage_place(CFS_ROOT_INO, "dir");
    struct wire_attr dir, attr;
    if (client_mknod(client, &stage_root, &where, S_IFDIR | 0755, 0, &dir) < 0)
        return;
    (void)!stage_write(client, dir.ino, "one", STAGE_SMALL);
    (void)!stage_write(client, dir.ino, "large", STAGE_LARGE);
    if (client_lookup(client, &stage_root, dir.ino, slice_of("large", 5), &attr) == 0) {
        work_in_file(client, attr.ino);
        work_on_attributes(client, attr.ino);
    }
    work_on_names(client, dir.ino);
    client_flush_all(client);
}

/* ---- lies ----------------------------------------------------------------------------------- */

static const struct scene *scene;
static struct {
    uint64_t told; /* parts of the input, a bit for each */
    uint32_t passed[RPC_TYPE_MAX + 1][LIE_REQUEST + 1];
    bool served[RPC_TYPE_MAX + 1]; /* an answer has had no error */
    bool renewed;                  /* an answer to HELLO has had a certificate */
} talk;

static uint32_t kind_of(const struct wire_header *header)
{
    return header->flags & WIRE_REPLY ? 0 : LIE_REQUEST;
}

static bool is_subject(uint32_t type)
{
    return type != 0 && memchr(scene->subjects, (int)type, sizeof scene->subjects);
}

/* Count a message. False: it stays true. */
static bool overhear(const struct conn *conn, const struct wire_header *header)
{
    if (!stage->speaks || header->type > RPC_TYPE_MAX)
        return false;
    talk.served[header->type] |= kind_of(header) == 0 && header->status >= 0;
    talk.renewed |= header->type == RPC_HELLO && kind_of(header) == 0 &&
                    header->body_bytes > sizeof(struct wire_hello_rep);
    if (scene->cast != CAST_SPEAKER ? !is_subject(header->type) : !stage_hears(conn))
        return false;
    talk.passed[header->type][kind_of(header)]++;
    return true;
}

static bool find_lie(uint32_t type, uint32_t kind, int32_t *ret_status, struct slice *ret_bytes)
{
    struct reader reader;
    struct slice part;
    reader_init(&reader, stage->input.data, stage->input.bytes);
    for (uint32_t i = 0; i < LIES_MAX && fuzz_next(&reader, &part); i++) {
        struct reader at;
        struct lie lie;
        reader_init(&at, part.data, part.bytes);
        reader_copy(&at, &lie, sizeof lie);
        if (!reader_ok(&at) || lie.type != type || lie.how % LIE_KINDS != kind ||
            lie.how / LIE_KINDS >= talk.passed[type][kind & LIE_REQUEST] || talk.told >> i & 1)
            continue;
        talk.told |= 1ull << i;
        *ret_status = lie.status;
        *ret_bytes = slice_of(at.cursor, reader_left(&at));
        return true;
    }
    return false;
}

static struct buf_slice payload_of(struct slice bytes, uint16_t repeats)
{
    if (bytes.bytes == 0)
        return (struct buf_slice){0};
    struct buf *buf = buf_new(bytes.bytes + repeats);
    memcpy(buf->data, bytes.data, bytes.bytes);
    memset(buf->data + bytes.bytes, buf->data[bytes.bytes - 1], repeats);
    return (struct buf_slice){buf, 0, bytes.bytes + repeats};
}

static bool lie_instead(struct conn *conn, const struct wire_header *header,
                        struct buf_slice payload)
{
    struct wire_header other = *header;
    struct slice body = slice_of(header + 1, header->body_bytes), bytes;
    int32_t repeats;
    if (!overhear(conn, header))
        return false;
    const bool in_body = find_lie(header->type, kind_of(header), &other.status, &body);
    const bool in_payload = find_lie(header->type, kind_of(header) | LIE_PAYLOAD, &repeats, &bytes);
    if (!in_body && !in_payload)
        return false;
    if (in_payload)
        payload = payload_of(bytes, (uint16_t)repeats);
    other.body_bytes = body.bytes;
    other.payload_bytes = payload.bytes;
    stage_send(conn, &other, body.data, payload);
    if (in_payload)
        buf_put(payload.buf);
    return true;
}

static void play(struct stage *new)
{
    memset(&talk, 0, sizeof talk);
    new->speak = scene->speak;
    new->direct = scene->direct;
    new->trusted = scene->cast != CAST_SPEAKER;
    new->nodes = scene->cast;
    new->copies = scene->cast == CAST_ONE_NODE || scene->cast == CAST_THREE_NODES ? 2 : 1;
    stage_play(new);
}

void fuzz_reply(struct slice input)
{
    struct reader reader;
    struct lie first;
    reader_init(&reader, input.data, input.bytes);
    (void)reader_u16(&reader); /* its length */
    reader_copy(&reader, &first, sizeof first);
    const bool chooses = reader_ok(&reader) && first.type == LIE_SCENE;
    scene = &reply_scenes[chooses ? first.how % reply_scene_count : 0];
    play(&(struct stage){.input = input, .sends = lie_instead});
}

/* ---- true messages -------------------------------------------------------------------------- */

/* The longest of each type and kind, among messages without a payload and among those with one. */
static struct truth {
    uint32_t bytes;
    uint8_t part[PART_MAX];
} (*truths)[LIE_KINDS][2];

static bool seeded[RPC_TYPE_MAX + 1]; /* by any scene */

static void note(const struct wire_header *header, uint32_t kind, int32_t status,
                 struct slice bytes)
{
    struct truth *truth = &truths[header->type][kind][header->payload_bytes > 0];
    const uint32_t how = kind + LIE_KINDS * (talk.passed[header->type][kind_of(header)] - 1);
    const struct lie lie = {(uint8_t)header->type, (uint8_t)how, (int16_t)status};
    const uint32_t total = (uint32_t)sizeof lie + bytes.bytes;
    if (how > UINT8_MAX || total > PART_MAX || total <= truth->bytes)
        return;
    truth->bytes = total;
    memcpy(mempcpy(truth->part, &lie, sizeof lie), bytes.data, bytes.bytes);
}

static bool record(struct conn *conn, const struct wire_header *header, struct buf_slice payload)
{
    if (!overhear(conn, header) || header->status < 0 ||
        (scene != reply_scenes && !is_subject(header->type)))
        return false;
    note(header, kind_of(header), header->status, slice_of(header + 1, header->body_bytes));
    if (payload.bytes == 0)
        return false;
    const uint8_t *data = buf_slice_data(&payload);
    uint32_t bytes = payload.bytes;
    while (bytes > 1 && data[bytes - 1] == data[bytes - 2] && payload.bytes - bytes < INT16_MAX)
        bytes--;
    note(header, kind_of(header) | LIE_PAYLOAD, (int32_t)(payload.bytes - bytes),
         slice_of(data, bytes));
    return false;
}

/* Returns the number of parts. */
static int put_truths(struct writer *input, uint32_t type)
{
    int count = 0;
    for (uint32_t i = 0; i < 2 * LIE_KINDS; i++) {
        const struct truth *truth = &truths[type][i / 2][i % 2];
        if (truth->bytes == 0)
            continue;
        log_debug("fuzz-seed", "scene=%s type=%s kind=%u bytes=%u", scene->name,
                  rpc_row(type)->name, i / 2, truth->bytes);
        fuzz_put(input, truth->part, truth->bytes);
        count++;
    }
    if (count == 0 && is_subject(type))
        fprintf(stderr, "reply: the scene %s lacks %s\n", scene->name, rpc_row(type)->name);
    seeded[type] |= count > 0;
    assert(count > 0 || !is_subject(type));
    return count;
}

/* Played again, each part of the seed must find its message, and each subject must be served. */
static void make_scene(uint8_t row)
{
    static uint8_t room[STAGE_INPUT];
    const struct lie choice = {.type = LIE_SCENE, .how = row};
    struct writer input;
    int count = 0;
    scene = &reply_scenes[row];
    truths = mem_zalloc((RPC_TYPE_MAX + 1) * sizeof *truths);
    play(&(struct stage){.sends = record});
    writer_init(&input, room, sizeof room);
    fuzz_put(&input, &choice, sizeof choice);
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++)
        count += put_truths(&input, type);
    mem_free(truths);
    assert(writer_ok(&input));
    fuzz_keep(scene->name, room, writer_bytes(&input));
    fuzz_reply(slice_of(room, writer_bytes(&input)));
    assert(__builtin_popcountll(talk.told) == count);
    assert(talk.renewed || !is_subject(RPC_HELLO));
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++)
        assert(talk.served[type] || !is_subject(type));
}

void fuzz_reply_make(void)
{
    for (uint8_t row = 0; row < reply_scene_count; row++)
        make_scene(row);
    uint32_t lacking = 0;
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        if (!rpc_row(type)->name || seeded[type] || reply_needs_no_scene(type))
            continue;
        fprintf(stderr, "reply: no scene has %s\n", rpc_row(type)->name);
        lacking++;
    }
    assert(lacking == 0);
}
