/* SPDX-License-Identifier: MIT */
/* A simulated kernel's mount, and the daemons that serve it one after the other (kernel.c). */
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "front/fuse/keep.h"
#include "kernel_internal.h"

static void forget_all(struct kernel *kernel)
{
    pages_free(kernel);
    names_free(kernel);
    kernel_device_fini(&kernel->device);
}

struct kernel *kernel_new(struct sim_node *programs, struct sim_node *daemon)
{
    struct kernel *kernel = calloc(1, sizeof *kernel);
    kernel->version = 1;
    kernel->kept_fd = -1;
    kernel->last_thread = KERNEL_THREADS + 1;
    list_init(&kernel->dentries);
    list_init(&kernel->pages);
    list_init(&kernel->files);
    for (uint32_t i = 0; i < INODE_BUCKETS; i++)
        list_init(&kernel->inodes[i]);
    kernel_device_init(&kernel->device, programs, daemon);
    return kernel;
}

void kernel_free(struct kernel *kernel)
{
    forget_all(kernel);
    for (uint32_t i = 0; i < kernel->memory_count; i++)
        munmap(kernel->memories[i], sizeof *kernel->memories[i]);
    free(kernel->memories);
    if (kernel->kept_fd >= 0)
        close(kernel->kept_fd);
    free(kernel);
}

/* fd -1: nobody else gets this memory. */
static void open_memory(struct kernel *kernel, int fd)
{
    const struct fuse_keep_fds fds = {.memory = fd, .keeper = -1};
    if (fuse_keep_open(&fds, &kernel->keep) < 0)
        abort();
    kernel->memories =
        realloc(kernel->memories, (kernel->memory_count + 1) * sizeof kernel->memories[0]);
    kernel->memories[kernel->memory_count++] = kernel->keep->memory;
}

struct client_kept *kernel_keep(struct kernel *kernel)
{
    if (kernel->kept_fd < 0)
        kernel->kept_fd = memfd_create("kept", MFD_CLOEXEC);
    assert(kernel->kept_fd >= 0);
    open_memory(kernel, kernel->kept_fd);
    struct client_kept *kept = fuse_keep_client(kernel->keep);
    kept->secret = kept->secret ? kept->secret : env_entropy_u64() | 1;
    return kept;
}

void kernel_kill_daemon(struct kernel *kernel)
{
    sim_node_crash(kernel->device.daemon);
    kernel_device_orphan(&kernel->device);
    if (kernel->memory_count > 1) /* notifiers use the first mapping */
        munmap(kernel->memories[--kernel->memory_count], sizeof(struct keep_memory));
    sim_node_restart(kernel->device.daemon);
}

static struct fuse_front *front_new(struct kernel *kernel, struct client *client)
{
    const struct fuse_options options = {.mountpoint = "/mnt", .keep = kernel->keep};
    kernel->front = mem_zalloc(sizeof *kernel->front); /* lives as long as the daemon */
    fuse_front_init(kernel->front, client, &options);
    kernel->front->direct_maps = kernel->is_recent;
    kernel->device.calls = kernel->kept_fd < 0 ? NULL : &kernel->memories[0]->calls;
    kernel->device.life = kernel->keep->memory->client.life;
    return kernel->front;
}

void kernel_resume(struct kernel *kernel, struct client *client)
{
    struct fuse_front *front = front_new(kernel, client);
    front->devices[0] = &kernel->device.base;
    fuse_through_resume(&front->through);
    fuse_keep_resume(front);
    fuse_channel_start(front, &kernel->device.base);
}

void kernel_be_recent(struct kernel *kernel)
{
    kernel->is_recent = true;
    kernel->front->direct_maps = true;
}

void kernel_use_handles(struct kernel *kernel, bool uses)
{
    kernel->device.has_handles = uses;
}

void kernel_displace(struct kernel *kernel, uint64_t ino)
{
    for (struct fuse_size *row = kernel->front->sizes; row < kernel->front->sizes + FUSE_NAMED;
         row++) {
        if (row->ino == ino && !client_is_mixed(kernel->front->client, ino))
            *row = (struct fuse_size){.lowered = row->lowered};
    }
}

uint64_t kernel_forgets(const struct kernel *kernel)
{
    return kernel->device.notices;
}

void kernel_mount(struct kernel *kernel, struct client *client)
{
    if (kernel->kept_fd < 0)
        open_memory(kernel, -1);
    struct sim_node *programs = kernel->device.programs, *daemon = kernel->device.daemon;
    forget_all(kernel);
    kernel_device_init(&kernel->device, programs, daemon);
    names_serve(&kernel->device);
    pages_serve(&kernel->device);
    kernel->device.context = kernel;
    fuse_channel_start(front_new(kernel, client), &kernel->device.base);
}
