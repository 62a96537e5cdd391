/* SPDX-License-Identifier: MIT */
#ifndef CFS_FRONT_FUSE_FUSE_INTERNAL_H
#define CFS_FRONT_FUSE_FUSE_INTERNAL_H

#include "client/client_adapter.h"
#include "client/client_lock.h"
#include "client/kept.h"
#include "client/pins.h"
#include "front/fuse/acls.h"
#include "front/fuse/again.h"
#include "front/fuse/append.h"
#include "front/fuse/changed.h"
#include "front/fuse/device.h"
#include "front/fuse/ending.h"
#include "front/fuse/inodes.h"
#include "front/fuse/fuse.h"
#include "front/fuse/fuse_abi.h"
#include "front/fuse/fuse_op.h"
#include "front/fuse/handle.h"
#include "front/fuse/latch.h"
#include "front/fuse/links.h"
#include "front/fuse/moved.h"
#include "front/fuse/names.h"
#include "front/fuse/notify.h"
#include "front/fuse/pins.h"
#include "front/fuse/sizes.h"
#include "front/fuse/sure.h"
#include "front/fuse/through.h"
#include "front/fuse/valid.h"
#include "front/fuse/waited.h"

enum {
    FUSE_IO_MAX = 1 << 20,
    FUSE_PAGES_MAX = FUSE_IO_MAX / 4096,
    FUSE_READ_BUFFER = FUSE_IO_MAX + 4096,  /* the largest request */
    FUSE_BULK_BYTES = 32 << 10,             /* a direct read of more is *bulk* */
    FUSE_BULK_MAX = 512,                    /* served at once; others wait for their turn */
    FUSE_QUEUES_CHANNEL = FUSE_DEVICES_MAX, /* all queues of io_uring are one channel */
    FUSE_CHANNELS,
    FUSE_PLACES = 256,
    FUSE_BACKGROUND_MAX = 128,
    FUSE_DIR_RESTS = 64,
    FUSE_NAMED = 4096,
    FUSE_LOCK_WAITS_MAX = 8192,  /* requests that wait for locks (op_lock.c) */
    FUSE_LOCK_WAITS_FREE = 256,  /* of these, so many count for no user, */
    FUSE_LOCK_WAITS_USER = 2048, /* and so many more may be of one */
    FUSE_CALLER_TEXT = 4096,
    FUSE_BLOCK_BYTES = 128 << 10, /* st_blksize: what programs buffer by */
    FUSE_DIR_SELF = 1,            /* readdir offsets: behind ".", behind "..", then ours */
    FUSE_DIR_PARENT = 2,
    FUSE_DIR_FIRST = 2, /* cookie c of the servers is offset c + FUSE_DIR_FIRST */
};

/* How far the kernel has read an open directory (op_dir.c). */
struct fuse_dir_rest {
    uint64_t fh; /* 0: free */
    uint64_t offset;
    struct client_dir_page page; /* what it has not got of the last page */
    bool at_end;                 /* it has all */
};

/* What is known of the calls that threads are in, by their numbers. A call makes several requests,
 * and the next daemon may get the later ones (M9 in keep.c). */
struct fuse_threads {
    struct fuse_again again[FUSE_AGAIN_COUNT]; /* again.c */
    struct fuse_held held[FUSE_AGAIN_COUNT];
    struct fuse_try tries[FUSE_TRIES]; /* moved.c */
    struct fuse_found found[FUSE_TRIES];
    struct fuse_looked looked[FUSE_LOOKED];
    struct fuse_changers changers;
    uint64_t renamed[FUSE_TRIES]; /* the last RENAME that the tables of names show */
};

/* A file in which a writer may still zero by an old size (T5 in tail.c). */
struct fuse_late {
    uint64_t ino;
    uint64_t from;
};

/* What INIT does not tell. */
struct fuse_machine {
    uint32_t pages_max;   /* of a request */
    uint32_t queue_count; /* that FUSE over io_uring needs; 0: this process cannot serve them */
};

struct fuse_front {
    struct client *client;
    struct fuse_options options;
    struct fuse_machine machine;
    struct fuse_features features;
    struct fuse_handles handles;
    struct fuse_share *share;
    struct follow *follow; /* NULL: this thread follows no program */
    struct fuse_dir_rest dir_rests[FUSE_DIR_RESTS];
    struct fuse_threads *threads;            /* in the kept memory */
    uint64_t named_ns[FUSE_NAMED];           /* see fuse_named_ns */
    uint64_t forgot_ns[FUSE_NAMED];          /* by inode: when the kernel forgot something, */
    uint32_t forgets[FUSE_NAMED];            /* and how many such notifications go on */
    struct fuse_size sizes[FUSE_NAMED];      /* by inode */
    uint64_t sizes_set;                      /* how often a row of them was */
    struct fuse_late lates[FUSE_WAITED];     /* by inode */
    struct fuse_changed changed[FUSE_NAMED]; /* by inode */
    struct fuse_given given[FUSE_NAMED];
    struct fuse_endings endings;
    struct htable links;                    /* links.c */
    struct fuse_latch latches[FUSE_WAITED]; /* by inode */
    struct list latch_waiters;
    struct fiber_mutex append_turns[FUSE_WAITED]; /* by inode */
    struct fuse_waits *waits;                     /* in the kept memory */
    struct list patients;                         /* W6 in patience.c: the oldest one first */
    struct fuse_waited outage;                    /* W6, too */
    struct timer silence_watch;                   /* silence.c */
    uint64_t resumed_ns;     /* when this daemon took over; 0: it is the first */
    struct list backgrounds; /* requests that may be of that kind, oldest first */
    uint32_t background_count;
    uint32_t lock_waits;                 /* requests that may wait for locks, */
    uint32_t lock_waits_of[FUSE_WAITED]; /* and those of each user, by a hash */
    struct fuse_inodes inodes;           /* that the kernel has, */
    struct fuse_names files;             /* and all else */
    struct fuse_pins pins;
    struct fuse_sures sures;
    struct fuse_valid valid;
    struct list holds; /* files that LOOKUP holds open for an OPEN (again.c) */
    uint32_t hold_count;
    struct fuse_opener openers[FUSE_AGAIN_COUNT]; /* by thread (again.c) */
    uint64_t slow_ns;              /* when the last slow request was answered (again.c) */
    struct list edits;             /* changes of bytes on their way to servers */
    struct list setters;           /* calls whose answer will set a size (tail.c) */
    struct list page_drops;        /* that may wait for a parked READ (notify.c) */
    struct list drops;             /* of pages (notify.c), */
    struct waitq dropped;          /* and one has ended */
    uint32_t forgettings;          /* names that recalls wait for; each end wakes dropped */
    uint32_t crossed[FUSE_WAITED]; /* threads + 1 whose change was just refused (moved.c) */
    struct list stores;            /* of sizes, on their way to the kernel (notify.c) */
    struct list stragglers;        /* stragglers.c */
    struct list probes;            /* questions for a page (notify.c) */
    uint64_t last_probe;
    struct fuse_through through;
    struct htable acl_watches; /* acls.c */
    struct list visits;        /* visit.c, */
    uint64_t lobby;            /* its node; 0: there has been no visit */
    char lobby_name[48];       /* a secret */
    uint32_t readers;
    uint32_t serving; /* fibers of requests */
    uint32_t bulk_count;
    struct fuse_device *devices[FUSE_CHANNELS]; /* by channel */
    struct fuse_notifier notifier;
    int result;
    bool started;     /* INIT has been answered */
    bool direct_maps; /* what is opened for direct I/O can be mapped */
    bool expires;     /* the kernel knows FUSE_EXPIRE_ONLY */
    bool ended;
    bool leaves;                     /* another daemon is to go on */
    bool interrupter;                /* its fiber runs */
    struct list places[FUSE_PLACES]; /* all requests, by their number */
    struct waitq bulk_wait;
    struct list interrupted;
    struct list outrun; /* requests that are served though the kernel may have their answer */
    struct waitq idle;  /* a reader or a request has ended, or started was set */
};

struct fuse_channel {
    struct fuse_front *front;
    struct fuse_device *device;
    uint32_t thread; /* that has asked last */
};

struct fuse_request {
    struct list link;        /* in front->places */
    struct list interrupted; /* in front->interrupted, or in none */
    struct list outrun;      /* in front->outrun, or in none */
    struct list background;  /* in front->backgrounds, or in none */
    struct list patient;     /* in front->patients, while it is served */
    struct fuse_front *front;
    struct fuse_device *device;
    struct buf *buf;
    struct fuse_in_header head; /* nodeid: the inode */
    uint64_t node;              /* the same, or the stand-in that the kernel has named (inodes.c) */
    struct reader args;         /* what follows the header, */
    struct slice extensions;    /* and what follows that */
    struct client_cred cred;
    struct wire_attr remains;         /* of what has lost a name; or all zeroes */
    uint32_t groups[META_GROUPS_MAX]; /* of cred, if it has any */
    struct fuse_idmap *idmap;         /* NULL: nothing was learnt (idmap.c) */
    uint64_t looked_up;               /* hash of a LOOKUP's place; or 0 (sure.c) */
    bool lacks_lookup;                /* a removal was refused for want of one (owner.c) */
    uint64_t begun_ns;
    uint64_t seat_ns;  /* in front->backgrounds: how old it may be (releases.c) */
    uint64_t since_ns; /* the same, or when an earlier one began that got no answer */
    bool replied;
    bool writes_back; /* it is a WRITE of what was stored into a mapping */
    bool is_known;    /* cred has all that may allow the caller's open (owner.c) */
    uint32_t *answer; /* keep_request.answer; NULL: the next daemon will not see the request */
    struct client_patience patience;
    struct share_touches *touches; /* while its handler runs */
    bool again;                    /* an earlier daemon has read it, */
    struct kept_hold written;      /* and may have written to a file */
};

/* ---- reading (fuse.c) ------------------------------------------------------------------------ */

void fuse_front_init(struct fuse_front *front, struct client *client,
                     const struct fuse_options *options);
/* Read requests of the device and serve them until it ends. Both outlive the call. */
void fuse_channel_start(struct fuse_front *front, struct fuse_device *device);
/* Around a wait of a request for later ones. A daemon that ends does not wait for it. */
void fuse_serving_pauses(struct fuse_front *front);
void fuse_serving_resumes(struct fuse_front *front);
/* Before a RELEASE frees its file (I9). It is answered if it has to wait. */
may_yield void fuse_await_outrun(struct fuse_request *release, uint64_t fh);
/* Before a request locks. Waits for the file's closes and unlocks that the keeper has answered, as
 * these would end the new lock (V3 in deputy.c). The request may be interrupted meanwhile. */
may_yield void fuse_await_owed(struct fuse_request *request);
/* Serve the request that *buf holds, which an earlier daemon has read. */
may_yield void fuse_request_again(struct fuse_front *front, struct buf *buf);

/* ---- requests (request.c) -------------------------------------------------------------------- */

/* Take over a request of count bytes in buf. 0, or -EPROTO if it is no request. */
must_check int fuse_request_begin(struct fuse_request *request, struct buf *buf, uint32_t count);
/* The next argument struct, copied out. -EPROTO if it is not there. */
must_check int fuse_take(struct fuse_request *request, void *out, uint32_t bytes);
/* The next string; the slice is without its zero. -EPROTO. */
must_check int fuse_take_name(struct fuse_request *request, struct slice *ret_name);
/* The security label with which the kernel wants something made, as in client_cred; none is empty.
 * extensions: of the request, from anybody. -EPROTO, -E2BIG. */
must_check int fuse_find_label(struct slice extensions, struct slice *ret_label);
/* Serve the request and answer it. */
may_yield void fuse_request_serve(struct fuse_request *request);
/* Replies: the first counts; these may yield. 0, or a negative error of the device; -ERR_CANCELED:
 * the request has been answered already (interrupted). */
may_yield int fuse_reply(struct fuse_request *request, const void *data, uint32_t bytes);
may_yield int fuse_reply_error(struct fuse_request *request, int error);
may_yield int fuse_reply_written(struct fuse_request *request, uint32_t bytes);
may_yield int fuse_reply_data(struct fuse_request *request, const struct client_data *data);
may_yield int fuse_reply_entry(struct fuse_request *request, struct slice name,
                               const struct wire_attr *attr);
/* The same with this node. The kernel may keep neither the name nor the attributes. */
may_yield int fuse_reply_node(struct fuse_request *request, const struct wire_attr *attr,
                              uint64_t node);
void fuse_attr_encode(const struct wire_attr *attr, struct fuse_attr *ret_attr);
/* The number that programs see. With inode32, different inodes may have the same. */
uint64_t fuse_shown_ino(const struct fuse_front *front, uint64_t ino);
/* For a reply that is sent without a yield in between: what the kernel is told, and how long it may
 * use that. The name is one in the directory of the request; empty: it is not known. */
void fuse_entry_encode(struct fuse_request *request, struct slice name,
                       const struct wire_attr *attr, struct fuse_entry_out *ret_entry);
void fuse_attr_out_encode(struct fuse_request *request, const struct wire_attr *attr,
                          struct fuse_attr_out *ret_attr);

/* Handlers: answer and return 0, or return a negative error, which is then the answer;
 * FUSE_NO_REPLY: there is none. */
enum { FUSE_NO_REPLY = 1 };
typedef may_yield int (*fuse_handler_fn)(struct fuse_request *request);
enum fuse_kind {
    FUSE_ASKS,    /* changes nothing: may be answered before it is done */
    FUSE_CHANGES, /* is waited for */
    FUSE_WAITS,   /* for another program: ends at once when interrupted */
    FUSE_SILENT,  /* FUSE knows no reply to it; the handler does not yield */
};
struct fuse_row {
    const char *name;
    fuse_handler_fn serve;
    enum fuse_kind kind;
    bool shows; /* stat(2) of its inode may say something else afterwards */
};
const struct fuse_row *fuse_row(uint32_t opcode); /* NULL: -ENOSYS */
/* May it change anything? */
bool fuse_request_changes(const struct fuse_request *request);

/* ---- mounting (mount.c) ---------------------------------------------------------------------- */

/* Mount; *ret_fd is the device. Errors as fuse_front_run. Blocks for some milliseconds. */
must_check int fuse_mount(const struct fuse_options *options, int *ret_fd);
/* Look at the running kernel, and at the reactor. */
void fuse_machine_look(struct fuse_machine *ret_machine);
/* The minor device number of the ClaudeFS at that place. 0: there is none. */
uint32_t fuse_device_number(const char *mountpoint);
/* Is the descriptor one of that device? No file system is asked. */
bool fuse_lies_on(int fd, uint32_t device);
/* Call fn with each path at which that device is mounted, until it returns true. Blocks. */
enum fuse_places { FUSE_ROOT_PLACES, FUSE_ALL_PLACES /* also bind mounts of a part */ };
void fuse_each_place(uint32_t device, enum fuse_places places,
                     bool (*fn)(void *context, const char *place), void *context);
/* Let the kernel read ahead as much as one request carries. 0 or -errno (not root). */
must_check int fuse_readahead_set(uint32_t device);
/* The next message of one byte on a socket, and the descriptor that came with it, or -EIO:
 * none came, or there is no message (*ret_kind is untouched then). flags: of recvmsg(2). */
must_check int fuse_receive_fd(int socket, int flags, char *ret_kind);
/* Send a message of one byte, and a descriptor. 0 or -errno. */
int fuse_send_fd(int socket, char kind, int fd);
/* Another descriptor of the same connection. The descriptor or -errno. */
must_check int fuse_device_clone(int fd);

#endif
