/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_REACTOR_INTERNAL_H
#define CFS_ENV_REACTOR_INTERNAL_H

/* What the common core (fibers, timers, wait queues, message framing) and the two implementations
 * (env/linux, env/sim) share. Nobody outside env includes this. */

#include "base/mem.h"
#include "env/counts.h"
#include "env/disk_cipher.h"
#include "env/fiber_internal.h"
#include "env/http.h"
#include "env/key.h"
#include "env/key_internal.h"
#include "env/progress.h"
#include "format/wire_header.h"

struct env_backend;

/* ---- reactor ----------------------------------------------------------------------------- */

struct reactor {
    const struct env_backend *backend;
    struct mem_heap *heap;  /* current while anything of this reactor runs; NULL: default */
    struct fiber *running;  /* NULL outside fibers */
    struct list urgent;     /* runnable, and before those of run_queue */
    struct list run_queue;  /* runnable in this turn */
    struct list next_queue; /* runnable in the next one: fiber_yield */
    struct list hooks;
    struct list fibers; /* all that live */
    struct list pool;   /* stacks to use again */
    struct net_key *named_keys;
    uint32_t pool_count;
    uint32_t pool_unused; /* the lowest pool_count since pool_aged_ns */
    uint32_t pool_spare;  /* stacks that are to leave the pool */
    uint32_t ended_count; /* fibers, ever; it wraps */
    uint64_t pool_aged_ns;
    uint32_t vacant_count;
    void **vacant; /* mappings for stacks, without pages */
    uint32_t fiber_count;
    uint32_t colour; /* next stack colour */
    uint32_t no_yield_depth;
    struct timer **timers; /* 4-ary heap by deadline; [0] unused */
    uint32_t timer_count;
    uint32_t timer_room;
    struct fiber_context scheduler;
    void *asan_fake_stack; /* the scheduler's, while a fiber runs */
    const void *asan_bottom;
    size_t asan_bytes;
    uint64_t awake_ns;                 /* when it was last seen to run */
    uint64_t stop_from_ns, stop_to_ns; /* stop.h */
    uint64_t load_ns;                  /* when load_percent was measured, */
    uint64_t load_cpu_ns;              /* and cpu_ns then */
    uint32_t load_percent;
    uint64_t switches;                            /* fibers resumed, ever */
    uint64_t backlog_bytes, client_backlog_bytes; /* of all connections; of those with is_client */
    bool readable_data;                           /* net_encrypt_data */
    bool plays_previous;                          /* env_level */
    struct env_counts counts;
    const struct disk_keyring *keyring;
    struct list ciphers;   /* of open disks */
    struct fabric *fabric; /* NULL: it uses none */
};

/* What an implementation supplies. All is called with the reactor current. */
struct env_backend {
    uint64_t (*now_ns)(struct reactor *reactor);
    uint64_t (*wall_ns)(struct reactor *reactor);
    uint64_t (*cpu_ns)(struct reactor *reactor); /* for how long it has computed */
    uint64_t (*entropy)(struct reactor *reactor);
    uint32_t (*pid)(struct reactor *reactor);
    /* A fiber was made runnable from outside the reactor (reactor_spawn). */
    void (*kick)(struct reactor *reactor);

    int (*disk_open)(struct reactor *reactor, const char *path, uint64_t size_bytes, uint32_t flags,
                     struct disk **ret_disk);
    void (*disk_close)(struct disk *disk);
    void (*disk_submit)(struct disk *disk, struct disk_io *io);
    bool (*disk_full)(struct disk *disk);

    /* authority NULL: a new one for the cluster */
    int (*key_new)(const char *authority, const struct format_uuid *cluster, enum key_role role,
                   uint64_t number, char text[KEY_TEXT_MAX]);
    int (*key_look)(const char *text, struct key_owner *ret_owner,
                    uint8_t ret_print[KEY_PRINT_BYTES]);
    void (*key_stranger)(const struct format_uuid *cluster, const uint8_t print[KEY_PRINT_BYTES],
                         char text[KEY_TEXT_MAX]);
    int (*key_certify)(const char *authority, const struct key_owner *owner,
                       char certificate[KEY_TEXT_MAX]);
    int (*net_renew_key)(struct reactor *reactor, const char *certificate);
    /* named NULL: they are the reactor's from now on. */
    int (*net_use_keys)(struct reactor *reactor, const char *const *texts, uint32_t count,
                        struct net_key *named);

    may_yield int (*net_connect)(struct reactor *reactor, const struct net_addr *addr,
                                 uint64_t deadline_ns, struct net_dial dial,
                                 struct conn **ret_conn);
    int (*net_listen)(struct reactor *reactor, const struct net_addr *addr,
                      struct listener **ret_listener);
    void (*listener_close)(struct listener *listener);
    void (*conn_send)(struct conn *conn, const void *head, uint32_t head_bytes,
                      const struct buf_slice *payload);
    void (*conn_close)(struct conn *conn); /* frees it, now or when its I/O has ended */
    void (*conn_resume)(struct conn *conn);
    void (*conn_progress)(struct conn *conn, struct conn_progress *ret_progress);

    struct http *(*http_new)(void);
    void (*http_cancel)(struct http *http);
    void (*http_free)(struct http *http);
    may_yield int (*http_perform)(struct http *http, const struct http_request *request,
                                  struct http_answer *answer);
};

void reactor_init(struct reactor *reactor, const struct env_backend *backend,
                  struct mem_heap *heap);
/* Forget all fibers, timers and hooks, as a crash does. Stacks go to the pool; the heap stays. */
void reactor_drop(struct reactor *reactor);
/* Give the pooled stacks back. No fiber may live. */
void reactor_fini(struct reactor *reactor);

/* Make reactor (and its heap) current on this thread. reactor_leave restores what was current
 * before. */
struct reactor_scope {
    struct reactor *reactor;
    struct mem_heap *heap;
};
struct reactor_scope reactor_enter(struct reactor *reactor);
void reactor_leave(struct reactor_scope before);
/* As reactor_self, but NULL if there is none. */
struct reactor *reactor_current(void);

/* One turn: expired timers, runnable fibers, turn hooks. The reactor is current. */
void reactor_turn(struct reactor *reactor);
/* Whether the next turn has something to run at once. */
bool reactor_runnable(const struct reactor *reactor);
/* Deadline of the first timer, 0 if none is armed. */
uint64_t reactor_next_deadline(const struct reactor *reactor);

/* Suspend the running fiber until fiber_resume. */
may_yield void fiber_suspend(void);
void fiber_resume(struct fiber *fiber);
struct fiber *fiber_running(void);

/* fiber.c */
struct fiber *fiber_take(struct reactor *reactor);
void fiber_give(struct reactor *reactor, struct fiber *fiber);
void fiber_pool_fini(struct reactor *reactor);
void fiber_run(struct reactor *reactor, struct fiber *fiber);
/* timer.c */
void timer_heap_fire(struct reactor *reactor, uint64_t now_ns);

/* ---- disk, listener, conn: what both implementations begin with --------------------------- */

enum { DISK_UNLOCKED = 1 << 8 }; /* beside disk_open_flags: of disk_open_part */

struct disk {
    struct reactor *reactor;
    struct disk_info info;
    struct disk_zones *zones;   /* NULL: not zoned */
    struct disk_cipher *cipher; /* NULL: not encrypted */
    struct disk_cipher_header *header;
    uint64_t part_offset;  /* where it begins on the device */
    uint64_t device_bytes; /* the size of that */
    bool full;             /* as the backend said at full_asked_ns */
    uint64_t full_asked_ns;
    uint64_t full_written;                  /* bytes since then */
    uint64_t (*miss_ns)(struct disk *disk); /* see disk_play_miss; NULL: a real disk */
};

/* Submit what has an offset on the device, and was encrypted if need be. */
void disk_pass(struct disk *disk, struct disk_io *io);
/* Run it on the device as it is, at an offset on the whole. */
may_yield int disk_run_device(struct disk *disk, enum disk_op op, uint64_t offset, void *data,
                              uint32_t bytes);

/* disk_cipher.c: from now on, what is written to the disk is encrypted. */
void disk_cipher_attach(struct disk *disk, const uint8_t key[DISK_CIPHER_KEY_BYTES]);
void disk_cipher_submit(struct disk *disk, struct disk_io *io);
void disk_cipher_free(struct disk *disk);
/* What OpenSSL keeps for them is not on the reactor's heap. */
void disk_ciphers_drop(struct reactor *reactor);

/* disk_zone.c: order and limits of a zoned device. When a backend opens such a device, it sets info
 * and calls disk_zones_new and disk_zone_found; when it closes the device, disk_zones_free. The
 * requests that then reach the backend's disk_submit obey the device's rules: for each zone, one
 * write, reset (DISK_DISCARD) or finish (DISK_SEAL) at a time, and none across a zone's end. */
struct disk_zones *disk_zones_new(struct disk *disk);
/* The zone holds so much (finished: zone_bytes). partly: it counts as active. */
void disk_zone_found(struct disk *disk, uint64_t zone, uint64_t written);
void disk_zones_free(struct disk *disk);
/* disk_zone_written, for an offset on the whole device. */
uint64_t disk_zone_holds(const struct disk *disk, uint64_t offset);
void disk_zones_submit(struct disk *disk, struct disk_io *io);

struct http {
    uint32_t running_count; /* calls of http_perform */
};

struct listener {
    struct reactor *reactor;
    void (*accepted)(struct listener *listener, void *context, struct conn *conn);
    void *context;
    struct net_addr addr;
};

/* Something that stands between a connection and its owner (fabric/fabric_link.c). It gets the
 * owner's calls of these names, and has made itself the connection's ops. */
struct conn_detour {
    void (*send)(struct conn_detour *detour, const void *head, uint32_t head_bytes,
                 struct buf_slice payload);
    void (*pause)(struct conn_detour *detour, bool paused);
    void (*close)(struct conn_detour *detour); /* the connection is closed after it */
    /* Add what goes the other way. */
    void (*progress)(struct conn_detour *detour, struct conn_progress *progress);
};

struct conn {
    struct reactor *reactor;
    const struct conn_ops *ops;
    void *context;
    struct conn_detour *detour; /* NULL: none */
    struct net_addr peer;
    struct key_owner owner; /* who has the other end; known before the first message */
    bool is_client;         /* conn_set_client */
    uint64_t backlog_bytes;
    uint64_t sent_bytes;
    struct list backlog_waiters; /* struct backlog_wait */
    bool over;                   /* closed by either side: no callback any more */
    bool paused;                 /* the owner has no room: nothing is read */
};

void conn_init(struct conn *conn, struct reactor *reactor, const struct net_addr *peer);
/* Bytes in the queue take another form, with another length. */
void conn_resized(struct conn *conn, uint64_t old_bytes, uint64_t new_bytes);
void conn_sent(struct conn *conn, uint64_t bytes); /* they left the queue: wake who waits for it */
/* The connection ended by itself: tell the owner, once. The backend frees it afterwards. */
void conn_over(struct conn *conn, int error);
/* For a detour: as conn_send and conn_resume without it, and an end of which the owner hears. */
void conn_send_plain(struct conn *conn, const void *head, uint32_t head_bytes,
                     struct buf_slice payload);
void conn_resume_plain(struct conn *conn);
void conn_abort(struct conn *conn, int error);
/* As ops->room, which is asked unless the message is small. Sets paused if there is no room. */
int conn_ask_room(struct conn *conn, const struct wire_header *header);
/* Give a message to the owner. */
void conn_deliver(struct conn *conn, struct msg *msg);

/* ---- message framing ---------------------------------------------------------------------- */

/* Messages up to this size are received without asking the owner for room. */
enum { MSG_SMALL = 4096 };
bool msg_is_small(const struct wire_header *header);
/* A message with room for header and body; both undefined. */
struct msg *msg_new(uint32_t body_bytes);

/* Puts a byte stream together into messages. Holds at most one unfinished message. */
struct msg_parser {
    struct wire_header header;
    struct msg *msg; /* once the header has been seen and checked */
    uint32_t header_have;
    uint32_t body_have;
    uint32_t payload_have;
};
void msg_parser_init(struct msg_parser *parser);
void msg_parser_fini(struct msg_parser *parser);
/* Take bytes from *cursor, *bytes (both moved on) until a message is complete or the input ends.
 * PARSED_MESSAGE: *ret_msg is a message; PARSED_MORE: more input is needed; PARSED_ROOM: a large
 * message begins: call msg_parser_begin when there is room, then go on; -ERR_CORRUPT_WIRE,
 * -ERR_WRONG_VERSION: the stream is not to be read any further. */
enum { PARSED_MORE, PARSED_MESSAGE, PARSED_ROOM };
must_check int msg_parser_feed(struct msg_parser *parser, const uint8_t **cursor, size_t *bytes,
                               struct msg **ret_msg);
bool msg_parser_waits(const struct msg_parser *parser); /* for msg_parser_begin */
void msg_parser_begin(struct msg_parser *parser);
/* Where the rest of a payload may be received directly; NULL if no payload is being waited for. */
void *msg_parser_room(const struct msg_parser *parser, uint32_t *ret_bytes);
/* bytes were received into the room. The message if that completed it, else NULL. */
struct msg *msg_parser_filled(struct msg_parser *parser, uint32_t bytes);

/* Bytes of env_entropy_u64. In env/linux they come from getrandom(2). */
void env_entropy_fill(void *data, size_t bytes);

#endif
