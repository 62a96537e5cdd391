/* SPDX-License-Identifier: MIT */
/* Messages lie on the heap of the process, as both sides see them. Each side wakes only fibers of
 * its own reactor: who has something for the other side spawns a fiber there. If the daemon is
 * stopped, that fiber waits until it goes on. */
#include "kernel_device.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/log.h"

/* Who waits for the daemon goes on a moment after its message; later if the host is busy. */
enum { BUSY_ONE_IN = 8 };
#define WAKE_MAX_NS (50 * NS_PER_US)
#define BUSY_MAX_NS (3 * NS_PER_MS)

struct message {
    struct list link;   /* in device->messages */
    struct list unread; /* in device->unread, or in none */
    struct kernel_device *device;
    kernel_call_fn call; /* of kernel_call */
    struct waitq wait;   /* of the side that sent it */
    uint64_t unique;
    uint64_t ino;           /* of a visit by its handle; or 0 */
    struct fuse_call noted; /* what the notifier notes of it, */
    struct fuse_call *row;  /* and where */
    bool is_answered;
    bool done;
    bool sleeps; /* a store has set its size, and waits for the page */
    int result;  /* bytes of the answer, or -errno */
    uint32_t bytes;
    uint8_t data[KERNEL_MESSAGE_BYTES];
};

void kernel_trace(const struct kernel_device *device, uint64_t ino, const char *format, ...)
{
    char text[100];
    va_list args;
    if (!log_enabled(LOG_DEBUG))
        return;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    log_debug("kernel", "at=%.6f node=%u ino=%llx %s", (double)env_now_ns() / NS_PER_S,
              sim_node_number(device->programs), (unsigned long long)ino, text);
}

static struct message *message_new(struct kernel_device *device)
{
    struct message *message = calloc(1, sizeof *message);
    message->device = device;
    waitq_init(&message->wait);
    list_init(&message->unread);
    list_push_back(&device->messages, &message->link);
    return message;
}

static void message_free(struct message *message)
{
    list_remove(&message->unread);
    list_remove(&message->link);
    free(message);
}

static void add(struct message *message, const void *data, size_t bytes)
{
    assert(message->bytes + bytes <= sizeof message->data);
    if (bytes)
        memcpy(message->data + message->bytes, data, bytes);
    message->bytes += (uint32_t)bytes;
}

static void end_fiber(void *arg)
{
    struct message *message = arg;
    message->done = true;
    waitq_wake_all(&message->wait);
}

static void await_end(struct message *message)
{
    while (!message->done)
        (void)waitq_wait(&message->wait, 0);
}

/* ---- the programs' side ------------------------------------------------------------------- */

static void unread_fiber(void *arg)
{
    struct kernel_device *device = arg;
    waitq_wake_all(&device->reader);
}

static int ask_as(struct kernel_device *device, const struct kernel_question *question,
                  uint64_t unique, void *answer, uint32_t room)
{
    struct message *message = message_new(device);
    struct fuse_in_header head = {.opcode = question->opcode, .nodeid = question->nodeid};
    head.len = sizeof head;
    for (uint32_t i = 0; i < ARRAY_COUNT(question->parts); i++)
        head.len += (uint32_t)question->parts[i].bytes;
    head.unique = message->unique = unique;
    const uint32_t *thread = fiber_work();
    head.pid = thread ? *thread : KERNEL_THREADS + (uint32_t)head.unique % KERNEL_THREADS;
    add(message, &head, sizeof head);
    for (uint32_t i = 0; i < ARRAY_COUNT(question->parts); i++)
        add(message, question->parts[i].data, question->parts[i].bytes);
    kernel_trace(device, head.nodeid, "asks thread=%x opcode=%u", head.pid, head.opcode);
    list_push_back(&device->unread, &message->unread);
    reactor_spawn(sim_node_reactor(device->daemon), "fuse-unread", unread_fiber, device);
    await_end(message);
    int result = message->result;
    kernel_trace(device, head.nodeid, "goes on thread=%x result=%d", head.pid, result);
    assert(result <= (int)room);
    if (result > 0)
        memcpy(answer, message->data, (size_t)result);
    message_free(message);
    return result;
}

int kernel_ask(struct kernel_device *device, const struct kernel_question *question, void *answer,
               uint32_t room)
{
    return ask_as(device, question, device->last_unique += 2, answer, room);
}

void kernel_dawdle(void)
{
    bool busy = env_entropy_u64() % BUSY_ONE_IN == 0;
    fiber_sleep(env_entropy_u64() % (busy ? BUSY_MAX_NS : WAKE_MAX_NS));
}

static void answer_fiber(void *arg)
{
    kernel_dawdle();
    end_fiber(arg);
}

/* The notifier's part in front/fuse/stragglers.c. False: the call is not made. */
static bool notifier_begins(struct message *message)
{
    struct fuse_calls *calls = message->device->calls;
    kernel_dawdle(); /* a thread of its own does it */
    return !calls || fuse_call_begin(calls, message->noted, &message->row) == 0;
}

static void notifier_ends(struct message *message)
{
    fuse_call_end(&message->row, message->noted.life);
    reactor_spawn(sim_node_reactor(message->device->daemon), "fuse-notified", end_fiber, message);
}

static void asleep_fiber(void *arg)
{
    struct message *message = arg;
    message->sleeps = true;
    waitq_wake_all(&message->wait);
}

static int store_do(struct message *message, const struct fuse_notify_store_out *what,
                    const uint8_t *bytes)
{
    struct kernel_device *device = message->device;
    const int result = device->store_size(device->context, what);
    if (result > 0 && !bytes)
        fuse_call_end(&message->row, message->noted.life);
    if (result > 0)
        reactor_spawn(sim_node_reactor(device->daemon), "fuse-asleep", asleep_fiber, message);
    return result < 0 ? result : device->store(device->context, what, bytes);
}

static int notice_do(struct message *message)
{
    struct kernel_device *device = message->device;
    struct fuse_out_header head;
    union {
        struct fuse_notify_inval_entry_out entry;
        struct fuse_notify_inval_inode_out inode;
        struct fuse_notify_store_out store;
    } what;
    const uint8_t *body = message->data + sizeof head;
    memcpy(&head, message->data, sizeof head);
    memcpy(&what, body, sizeof what);
    device->notices++;
    if (head.error == FUSE_NOTIFY_INVAL_ENTRY)
        return device->forget_name(device->context, what.entry.parent,
                                   slice_of(body + sizeof what.entry, what.entry.namelen));
    if (head.error == FUSE_NOTIFY_STORE)
        return store_do(message, &what.store,
                        message->bytes == head.len ? body + sizeof what.store : NULL);
    assert(head.error == FUSE_NOTIFY_INVAL_INODE);
    const int result = device->forget_attr(device->context, what.inode.ino);
    return result < 0 ? result : device->forget_pages(device->context, &what.inode);
}

static void notice_fiber(void *arg)
{
    struct message *message = arg;
    if (notifier_begins(message))
        message->result = notice_do(message);
    notifier_ends(message);
}

/* Its answer has a size, and lacks the bytes: nobody looks at them. */
static void retrieve_fiber(void *arg)
{
    struct message *message = arg;
    struct kernel_device *device = message->device;
    struct fuse_notify_retrieve_out what;
    memcpy(&what, message->data, sizeof what);
    const struct fuse_write_in in = {.offset = what.offset, .size = (uint32_t)message->result};
    const struct kernel_question question = {
        FUSE_NOTIFY_REPLY, what.nodeid, {slice_of(&in, sizeof in)}};
    message_free(message);
    (void)ask_as(device, &question, what.notify_unique, NULL, 0);
}

/* ---- the daemon's side -------------------------------------------------------------------- */

static int64_t device_read(struct fuse_device *base, void *data, size_t bytes)
{
    struct kernel_device *device = container_of(base, struct kernel_device, base);
    while (list_empty(&device->unread))
        (void)waitq_wait(&device->reader, 0);
    struct message *message = list_first(&device->unread, struct message, unread);
    list_remove(&message->unread);
    assert(message->bytes <= bytes);
    memcpy(data, message->data, message->bytes);
    return message->bytes;
}

static bool device_is_empty(struct fuse_device *base)
{
    return list_empty(&container_of(base, struct kernel_device, base)->unread);
}

static int64_t take_answer(struct kernel_device *device, const struct fuse_out_header *head,
                           const struct iovec *parts, int count)
{
    struct message *message;
    list_for_each (message, &device->messages, link) {
        if (message->unique != (head->unique & ~(uint64_t)FUSE_INTERRUPT_BIT) ||
            message->is_answered)
            continue;
        if (head->unique & FUSE_INTERRUPT_BIT) /* the daemon asks whether it still waits */
            return head->len;
        message->is_answered = true;
        message->bytes = 0;
        for (int i = 1; i < count; i++)
            add(message, parts[i].iov_base, parts[i].iov_len);
        message->result = head->error ? head->error : (int)message->bytes;
        reactor_spawn(sim_node_reactor(device->programs), "fuse-answer", answer_fiber, message);
        return head->len;
    }
    return -ENOENT;
}

static void retrieve(struct kernel_device *device, const struct iovec *part)
{
    struct message *message = message_new(device);
    struct fuse_notify_retrieve_out what;
    memcpy(&what, part->iov_base, sizeof what);
    add(message, &what, sizeof what);
    message->result = device->has_page(device->context, what.nodeid, what.offset);
    reactor_spawn(sim_node_reactor(device->programs), "fuse-retrieve", retrieve_fiber, message);
}

static int64_t device_writev(struct fuse_device *base, const struct iovec *parts, int count)
{
    struct kernel_device *device = container_of(base, struct kernel_device, base);
    struct fuse_out_header head;
    struct fuse_notify_inval_inode_out what;
    memcpy(&head, parts[0].iov_base, sizeof head);
    if (head.unique)
        return take_answer(device, &head, parts, count);
    if (head.error == FUSE_NOTIFY_RETRIEVE) {
        retrieve(device, &parts[1]);
        return head.len;
    }
    memcpy(&what, parts[1].iov_base, sizeof what);
    assert(head.error == FUSE_NOTIFY_INVAL_INODE && what.off < 0);
    int result = device->forget_attr(device->context, what.ino);
    return result < 0 ? result : (int64_t)head.len;
}

static int64_t device_store(struct fuse_device *base, const struct iovec *parts, int count,
                            fuse_sized_fn sized, void *context)
{
    struct kernel_device *device = container_of(base, struct kernel_device, base);
    struct fuse_out_header head;
    memcpy(&head, parts[0].iov_base, sizeof head);
    struct message *message = message_new(device);
    for (int i = 0; i < count && parts[i].iov_base; i++)
        add(message, parts[i].iov_base, parts[i].iov_len);
    message->noted = fuse_call_of(device->life, slice_of(message->data, message->bytes));
    reactor_spawn(sim_node_reactor(device->programs), "fuse-notice", notice_fiber, message);
    while (!message->done && !message->sleeps)
        (void)waitq_wait(&message->wait, 0);
    if (sized && !message->done)
        sized(context);
    await_end(message);
    int result = message->result;
    message_free(message);
    return result < 0 ? result : (int64_t)head.len;
}

static int64_t device_notify(struct fuse_device *base, const struct iovec *parts, int count)
{
    return device_store(base, parts, count, NULL, NULL);
}

static void visit_fiber(void *arg)
{
    struct message *message = arg;
    const struct kernel_device *device = message->device;
    const size_t name_bytes = strlen((const char *)message->data) + 1;
    const struct slice attribute =
        slice_of(message->data + name_bytes, message->bytes - name_bytes);
    if (notifier_begins(message))
        message->result =
            message->ino
                ? device->visit_inode(device->context, message->ino, attribute)
                : device->visit(device->context, slice_of(message->data, name_bytes), attribute);
    notifier_ends(message);
}

static int visit_file(struct kernel_device *device, const struct fuse_errand *errand,
                      struct fuse_call noted)
{
    const char *name = errand->name ? errand->name : "", *attribute = errand->attribute;
    struct message *message = message_new(device);
    message->ino = device->has_handles ? errand->node : 0;
    message->noted = noted;
    add(message, name, strlen(name) + 1);
    add(message, attribute, attribute ? strlen(attribute) + 1 : 0);
    reactor_spawn(sim_node_reactor(device->programs), "fuse-visitor", visit_fiber, message);
    await_end(message);
    const int size = message->result;
    message_free(message);
    return size;
}

static void call_fiber(void *arg)
{
    struct message *message = arg;
    uint64_t node;
    memcpy(&node, message->data, sizeof node);
    if (notifier_begins(message))
        message->call(message->device->context, node);
    notifier_ends(message);
}

static void call_noted(struct kernel_device *device, kernel_call_fn call, uint64_t node,
                       struct fuse_call noted)
{
    struct message *message = message_new(device);
    message->noted = noted;
    message->call = call;
    add(message, &node, sizeof node);
    reactor_spawn(sim_node_reactor(device->programs), "fuse-visitor", call_fiber, message);
    await_end(message);
    message_free(message);
}

void kernel_call(struct kernel_device *device, kernel_call_fn call, uint64_t node)
{
    call_noted(device, call, node, (struct fuse_call){0});
}

static int64_t device_visit(struct fuse_device *base, const struct fuse_errand *errand)
{
    struct kernel_device *device = container_of(base, struct kernel_device, base);
    const struct fuse_call noted = {device->life, errand->brings_size ? errand->node : 0,
                                    FUSE_CHANGES_PAGES};
    if (device->has_handles ? errand->attribute || errand->peeks : errand->name != NULL)
        return visit_file(device, errand, noted);
    call_noted(device, device->visit_node, errand->handle, noted);
    return -1;
}

/* No other call here asks for attributes while it has the lock. */
static enum fuse_lock_state device_has_lock(const struct fuse_request *request, bool by_file)
{
    const struct kernel_device *device = container_of(request->device, struct kernel_device, base);
    return device->seeks(device->context, request->head.nodeid, request->head.pid)
               ? FUSE_HAS_LOCK
               : FUSE_HAS_NO_LOCK;
}

static bool device_gone(struct fuse_device *base)
{
    return false;
}

/* Threads that change names have odd numbers (kernel.c), requests of others even ones. */
static bool device_renames(const struct fuse_request *request)
{
    return request->head.pid % 2 != 0;
}

void kernel_device_init(struct kernel_device *device, struct sim_node *programs,
                        struct sim_node *daemon)
{
    *device = (struct kernel_device){.base = {.read = device_read,
                                              .writev = device_writev,
                                              .notify = device_notify,
                                              .store = device_store,
                                              .gone = device_gone,
                                              .is_empty = device_is_empty,
                                              .renames = device_renames,
                                              .changes_name = device_renames,
                                              .has_lock = device_has_lock,
                                              .visit = device_visit,
                                              .fd = -1},
                                     .programs = programs,
                                     .daemon = daemon};
    list_init(&device->messages);
    list_init(&device->unread);
    waitq_init(&device->reader);
}

void kernel_device_orphan(struct kernel_device *device)
{
    struct message *message;
    waitq_init(&device->reader);
    list_for_each (message, &device->messages, link) {
        if (message->unique == 0)
            waitq_init(&message->wait);
    }
}

void kernel_device_fini(struct kernel_device *device)
{
    while (!list_empty(&device->messages))
        message_free(list_first(&device->messages, struct message, link));
}
