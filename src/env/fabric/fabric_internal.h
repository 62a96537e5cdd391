/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_FABRIC_INTERNAL_H
#define CFS_ENV_FABRIC_INTERNAL_H

/* The theory is in fabric_link.c. */

#include "env/fabric.h"
#include "env/fabric/fabric_hold.h"
#include "env/fabric/fabric_port.h"
#include "env/linux/linux_internal.h"

enum {
    FABRIC_PORTS_MAX = 64, /* of a reactor; each takes 512 KiB, and what its provider needs */
    WINDOWS_MAX = 32,      /* of a link */
    WINDOW_BYTES_MIN = 32 << 10,
    FRAMED_BYTES_MAX = WINDOW_BYTES_MIN + 4096, /* of a message that goes in frames */
    KEYS_MAX = 16,                              /* memories that a link keeps registered */
};

/* What a reactor has of fabrics. */
struct fabric {
    struct linux_reactor *reactor;
    uint32_t providers; /* that it may use */
    uint32_t ask_after;
    uint64_t host;
    struct list ports;
    uint32_t port_count;
    uint32_t helper_count; /* threads that work for ports */
    struct list links;
    struct list memories;
    struct fabric_memory arena; /* of base/buf.h */
    struct wire_fabric_status status;
    /* fabric_poll.c */
    struct list polled;
    struct timer timer;
    struct fabric_looker looker;
    uint64_t poll_ns;
    bool insists;      /* it polls also if other threads want the processor */
    uint64_t calm_ns;  /* until then it does not spin */
    uint64_t heard_ns; /* the last message of any link */
    uint32_t streak;   /* messages that came close after each other */
    struct hold hold;
};

enum window_state {
    WINDOW_FREE,
    WINDOW_OFFERED, /* for the payload of a reply */
    WINDOW_LENT,    /* client: it has the payload of a request */
    WINDOW_DUE,     /* server: RMA is to begin, */
    WINDOW_MOVING,  /* and has begun */
};

/* A run of the client's memory, for one request. */
struct window {
    enum window_state state;
    uint64_t request_id;
    struct port_rma rma;
    struct port_key *own_key;           /* registered for this request alone */
    const struct fabric_memory *memory; /* client: in which it lies, if in any */
    struct buf *buf;                    /* NULL: the room of the caller */
    struct msg *msg;                    /* server: the head that waits for the RMA */
    struct wire_fabric_note_req note;   /* server: of a fetch */
};

struct fabric_link {
    struct conn_detour detour;
    struct fabric *fabric;
    struct list link;
    struct conn *conn;          /* NULL: it is over, and the hook frees this */
    struct fabric_port *port;   /* NULL: it is over, or broken */
    const struct conn_ops *ops; /* of the owner */
    void *context;
    struct turn_hook end;
    int error; /* for which it is broken */
    bool serves;
    bool sealed;
    bool owner_paused;
    uint64_t moved_bytes; /* both ways, in frames and by RMA */

    /* Sending. Counts are those of frames, and wrap around. */
    uint32_t filled;
    uint32_t posted;
    uint16_t frame_bytes[PORT_SLOTS];
    uint32_t marked;     /* `filled`, as the last NOTE_STATE said */
    uint32_t peer_taken; /* slots that are free again */
    uint32_t told;       /* `taken`, as the other end knows it */
    uint32_t tls_sent;   /* messages since our first NOTE_STATE */
    bool spoke;

    /* Receiving. */
    uint32_t taken;
    uint32_t owed; /* frames that come before the next message by TLS */
    uint32_t tls_heard;
    bool heard;      /* a NOTE_STATE has come */
    bool tls_inside; /* a large message is on its way in by TLS */
    bool in_frame;
    uint32_t after; /* of the frame, whose rest is: */
    const uint8_t *cursor;
    size_t left;
    struct msg_parser parser;
    struct linux_tls records;
    uint8_t *plain; /* RECORD_BYTES, if sealed */

    /* fabric_poll.c */
    struct list poll_link;
    bool awake;
    bool peer_awake;
    uint64_t active_ns;

    /* fabric_window.c */
    bool has_windows;
    struct window windows[WINDOWS_MAX];
    uint32_t window_count; /* that are not free */
    uint32_t moving_count; /* that are due or moving, without the fetch */
    struct window fetch;   /* server: nothing is delivered while it is not free */
    struct {
        const struct fabric_memory *memory;
        struct port_key *key;
    } keys[KEYS_MAX];
    EVP_CIPHER_CTX *tags[2]; /* to make, to check */
    uint64_t nonce;
};

static inline struct fabric *fabric_self(void)
{
    return reactor_self()->fabric;
}

/* fabric.c. For guests (env/guest.h): does a thread work for a port? Tell those threads to end. */
bool fabric_is_busy(const struct fabric *fabric);
void fabric_cancel(struct fabric *fabric);
/* The reactor ends, with all its ports. NULL is fine, in all three. */
void fabric_free(struct fabric *fabric);

/* fabric_link.c */
/* Send a message behind all earlier ones, by the way that is best now. */
void link_send(struct fabric_link *link, const void *head, uint32_t head_bytes,
               struct buf_slice payload);
/* Send a note by link_send. head: a message, whose head is at most NOTE_HEAD_MAX bytes. */
enum { NOTE_HEAD_MAX = MSG_SMALL - sizeof(struct wire_fabric_note_req) };
void link_send_note(struct fabric_link *link, const struct wire_fabric_note_req *note,
                    const struct wire_header *head);
/* Send NOTE_STATE. */
void link_tell_state(struct fabric_link *link);
/* As conn_ask_room. False: the link is broken. */
bool link_ask_room(struct fabric_link *link, const struct wire_header *header);
/* Give a message to the owner, who may end the link. */
void link_deliver(struct fabric_link *link, struct msg *msg);
/* Close the endpoint now. The owner hears of the error at the end of the turn. */
void link_break(struct fabric_link *link, int error);
/* Let the endpoint work, and deliver what has come. True: something has happened. */
bool link_poll(struct fabric_link *link);
/* Will the link be stuck unless it is polled? */
bool link_has_duty(const struct fabric_link *link);
/* For fabric_free: its connection is not touched. */
void link_free(struct fabric_link *link);

/* fabric_window.c */
void windows_init(struct fabric_link *link, const struct wire_fabric_terms *terms);
/* After the endpoint has stopped, and before its port is closed. */
void windows_fini(struct fabric_link *link);
/* True: the payload goes by RMA, and the message is seen to. */
bool windows_send(struct fabric_link *link, const struct wire_header *head,
                  struct buf_slice payload);
/* A note with a message in its tail has come. 0, or the error for which the link breaks. */
must_check int windows_take(struct fabric_link *link, const struct wire_fabric_note_req *note,
                            struct slice tail);
/* A reply has come that used no window. */
void windows_answered(struct fabric_link *link, uint64_t request_id);
/* Server: begin and end RMA. True: something has happened. */
bool windows_poll(struct fabric_link *link);

/* fabric_poll.c */
void poll_init(struct fabric *fabric);
/* The link is polled from the next turn on, for as long as it needs that. */
void poll_link(struct fabric_link *link);
/* A message goes, or has come. The link may wake up. */
void poll_sends(struct fabric_link *link);
void poll_hears(struct fabric_link *link);

#endif
