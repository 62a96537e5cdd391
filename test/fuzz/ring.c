/* SPDX-License-Identifier: MIT */
/* Target ring: what a hostile program writes into the memory that it shares with a mount's daemon,
 * and the ioctls that it makes (format/share.h).
 *
 * The input is a list of steps (struct step, bytes). The program has three files open: to read, to
 * write, and for both. At the end the first is unchanged, no byte of the second has come into
 * memory that the program has, and the daemon keeps nothing. */
#include "front/fuse/share.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "front/fuse/keep.h"
#include "front/fuse/request_test_util.h"
#include "stage.h"

enum { STEPS_MAX = 64, ARGUMENTS = 512 };
enum { READER, WRITER, BOTH, HANDLES };
enum { STORE, WAIT, IOCTL, PAUSE, REOPEN, KINDS };
#define TIMEOUT_NS (200 * NS_PER_MS)

struct step {
    uint8_t kind;
    uint8_t handle;
    uint8_t slot; /* STORE, WAIT; IOCTL: which one; PAUSE: how long; REOPEN: by which request */
};

static struct {
    struct fuse_front front;
    struct fuse_device device;
    struct keep_memory *memory;
    uint64_t reply; /* its first word */
    struct handle {
        uint64_t ino;
        uint64_t fh;
        uint64_t id;
        struct share_ring *ring;
    } handles[HANDLES];
} world;

static int64_t device_writev(struct fuse_device *device, const struct iovec *parts, int count)
{
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique != 0 && count == 2 && parts[1].iov_len >= sizeof world.reply)
        memcpy(&world.reply, parts[1].iov_base, sizeof world.reply);
    return head.len;
}

static void serve(uint32_t opcode, uint64_t ino, struct slice fixed, struct slice rest)
{
    const struct fuse_in_header head = {.opcode = opcode, .unique = 2, .nodeid = ino};
    struct fuse_request request = test_request(&world.front, &world.device);
    client_patience_init(&request.patience);
    const bool served = test_serve(&request, head, fixed, rest, NULL);
    assert(served && request.replied);
}

static void open_handle(uint32_t index)
{
    static const uint32_t flags[] = {[READER] = O_RDONLY, [WRITER] = O_WRONLY, [BOTH] = O_RDWR};
    const struct fuse_open_in in = {.flags = flags[index] | O_CLOEXEC};
    struct handle *handle = &world.handles[index];
    struct share_attach attach;
    int fds[2];
    serve(FUSE_OPEN, handle->ino, slice_of(&in, sizeof in), slice_of("", 0));
    handle->fh = world.reply;
    const int result = ring_attach(world.front.share, handle->fh, 0, &attach, fds);
    assert(result == 0 && (fds[1] < 0) == (index == WRITER));
    handle->id = attach.ring;
    handle->ring = mmap(NULL, sizeof *handle->ring, PROT_READ | PROT_WRITE, MAP_SHARED, fds[0], 0);
    assert(handle->ring != MAP_FAILED);
}

/* The program stores only into slots. So data in the writer's ring would be the daemon's. */
static void close_handle(uint32_t index, uint32_t opcode)
{
    const struct handle *handle = &world.handles[index];
    const struct fuse_release_in in = {.fh = handle->fh};
    serve(opcode, handle->ino, slice_of(&in, sizeof in), slice_of("", 0));
    for (uint32_t i = 0; index == WRITER && i < SHARE_SLOTS; i++)
        assert(handle->ring->data[i][0] == 0);
    munmap(handle->ring, sizeof *handle->ring);
}

static void call(const struct handle *handle, uint32_t command, struct slice argument)
{
    const struct fuse_ioctl_in in = {.fh = handle->fh, .cmd = command};
    serve(FUSE_IOCTL, command == SHARE_WATCH ? CFS_ROOT_INO : handle->ino, slice_of(&in, sizeof in),
          argument);
}

static void take_step(struct step step, struct slice bytes)
{
    static const uint32_t commands[] = {SHARE_ATTACH, SHARE_WAIT, SHARE_WATCH};
    const struct handle *handle = &world.handles[step.handle % HANDLES];
    const struct share_wait wait = {handle->id, step.slot};
    const uint32_t kind = step.kind % KINDS;
    if (kind == STORE)
        memcpy(&handle->ring->slots[step.slot % SHARE_SLOTS], bytes.data,
               MIN((size_t)bytes.bytes, sizeof(struct share_slot)));
    if (kind == WAIT)
        call(handle, SHARE_WAIT, slice_of(&wait, sizeof wait));
    if (kind == IOCTL)
        call(handle, commands[step.slot % ARRAY_COUNT(commands)], bytes);
    if (kind == PAUSE)
        fiber_sleep((uint64_t)step.slot * step.slot * 20 * NS_PER_US);
    if (kind == REOPEN) {
        close_handle(step.handle % HANDLES, step.slot % 2 ? FUSE_RELEASEDIR : FUSE_RELEASE);
        open_handle(step.handle % HANDLES);
    }
}

static void check_unchanged(const struct handle *handle)
{
    static uint8_t bytes[STAGE_LARGE];
    struct client_data data;
    const int result =
        client_read(fuse_handle_find(&world.front.handles, handle->fh), 0, 2 * STAGE_LARGE, &data);
    assert(result == 0 && data.bytes == STAGE_LARGE);
    client_data_copy(&data, bytes);
    client_data_fini(&data);
    assert(bytes[0] == 'a' && memcmp(bytes, bytes + 1, sizeof bytes - 1) == 0);
}

static void begin(void)
{
    static const char *const names[] = {[READER] = "read", [WRITER] = "write", [BOTH] = "both"};
    const struct fuse_keep_fds fds = {.memory = -1, .keeper = -1};
    struct fuse_options options = {.mountpoint = "/mnt", .share_bytes = 4 * SHARE_PAGE_BYTES};
    struct client *client = stage_client(STAGE_SESSION, TIMEOUT_NS);
    int result = fuse_keep_open(&fds, &options.keep);
    assert(result == 0);
    world.memory = options.keep->memory;
    world.device = (struct fuse_device){.writev = device_writev, .notify = device_writev};
    fuse_front_init(&world.front, client, &options);
    world.front.devices[0] = &world.device;
    for (uint32_t i = 0; i < HANDLES; i++) {
        struct wire_attr attr;
        const struct client_place place = stage_place(CFS_ROOT_INO, names[i]);
        result = stage_write(client, place.dir, names[i], STAGE_LARGE);
        if (result == 0)
            result = client_lookup(client, &stage_root, place.dir, place.name, &attr);
        assert(result == 0);
        world.handles[i].ino = attr.ino;
        open_handle(i);
    }
}

/* A daemon keeps its board until its process ends. This process goes on. */
static void end(void)
{
    static struct robust_list_head none = {.list = {&none.list}};
    const struct fuse_share *share = world.front.share;
    check_unchanged(&world.handles[READER]);
    for (uint32_t i = 0; i < HANDLES; i++)
        close_handle(i, FUSE_RELEASE);
    assert(share->rings.count == 0 && share->windows.count == 0);
    assert(share->jobs == 0 && share->pages == 0);
    if (!share->board)
        return;
    syscall(SYS_set_robust_list, &none, sizeof none);
    munmap(share->board, sizeof *share->board);
    close(share->board_fd);
    world.front.share->board = NULL;
}

static void speak(void)
{
    struct reader input;
    struct slice part;
    reader_init(&input, stage->input.data, stage->input.bytes);
    begin();
    for (uint32_t i = 0; i < STEPS_MAX && fuzz_next(&input, &part); i++) {
        struct step step;
        if (part.bytes < sizeof step)
            continue;
        memcpy(&step, part.data, sizeof step);
        take_step(step,
                  slice_of((const uint8_t *)part.data + sizeof step, part.bytes - sizeof step));
    }
    end();
}

void fuzz_ring(struct slice input)
{
    struct stage new = {.input = input, .speak = speak};
    stage_play(&new);
    munmap(world.memory, sizeof *world.memory);
}

/* ---- true steps ------------------------------------------------------------------------------ */

static void put(struct writer *writer, struct step step, const void *data, size_t bytes)
{
    uint8_t part[sizeof step + ARGUMENTS];
    memcpy(part, &step, sizeof step);
    memcpy(part + sizeof step, data, bytes);
    fuzz_put(writer, part, sizeof step + bytes);
}

/* Each handle tries all, also what it may not. The last slot is left to the polling. */
static void make_slots(struct writer *writer)
{
    static const struct share_slot slots[] = {
        {SHARE_POSTED, SHARE_READ, .offset = 100, .bytes = 5000},
        {SHARE_POSTED, SHARE_READ, .offset = 5000, .bytes = 100, .fill_bytes = 16384},
        {SHARE_POSTED, SHARE_WRITE, .offset = 4000, .bytes = 200},
        {SHARE_POSTED, SHARE_WRITE, .offset = STAGE_LARGE, .bytes = SHARE_IO_MAX},
        {SHARE_POSTED, SHARE_READ, .bytes = 10, .fill_bytes = 4096},
    };
    for (uint8_t handle = 0; handle < HANDLES; handle++) {
        for (uint8_t i = 0; i < ARRAY_COUNT(slots); i++) {
            const uint8_t then = i + 1u < ARRAY_COUNT(slots) ? WAIT : PAUSE;
            put(writer, (struct step){STORE, handle, i}, &slots[i],
                offsetof(struct share_slot, result));
            put(writer, (struct step){then, handle, i}, "", 0);
        }
        put(writer, (struct step){REOPEN, handle, handle}, "", 0);
    }
}

static void make_ioctls(struct writer *writer)
{
    const struct share_attach attach = {.magic = SHARE_MAGIC, .wants_file = 1};
    const struct share_wait wait = {0};
    const struct share_watch watch = {.magic = SHARE_MAGIC, .path = "./read"};
    put(writer, (struct step){IOCTL, READER, 0}, &attach, sizeof attach);
    put(writer, (struct step){IOCTL, READER, 1}, &wait, sizeof wait);
    put(writer, (struct step){IOCTL, READER, 2}, &watch, sizeof watch);
}

void fuzz_ring_make(void)
{
    uint8_t input[4096];
    struct writer writer;
    writer_init(&writer, input, sizeof input);
    make_slots(&writer);
    fuzz_keep("slots", input, writer_bytes(&writer));
    writer_init(&writer, input, sizeof input);
    make_ioctls(&writer);
    fuzz_keep("ioctls", input, writer_bytes(&writer));
}
