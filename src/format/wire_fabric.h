/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_FABRIC_H
#define CFS_FORMAT_WIRE_FABRIC_H

/* How a connection gets a fabric, and what is said on it (ADR-0048). */

#include "format/rpc.h"

/* Each is a bit in a set of providers. The first that both ends have is taken. */
enum fabric_provider { FABRIC_SHM, FABRIC_VERBS, FABRIC_TCP, FABRIC_PROVIDERS };

enum wire_fabric_step {
    FABRIC_ASK,  /* the server opens an endpoint, and answers with the terms */
    FABRIC_JOIN, /* the client has opened its own; the answer comes when the two have met */
    FABRIC_QUIT, /* the client cannot go on */
};

/* FABRIC: a client asks for it over TLS, when the server knows who it is. */
struct wire_fabric_req {
    struct wire_body body;
    uint32_t step;      /* enum wire_fabric_step */
    uint32_t providers; /* ASK */
    uint64_t host;      /* ASK: equal for processes that can share memory */
    uint32_t pid;       /* ASK */
    int32_t error;      /* QUIT: why */
    uint8_t ip[16];     /* ASK: at which it has reached the server */
};
FORMAT_SIZE(struct wire_fabric_req, 48);

/* Two of each: for what the client sends, and for what the server sends. */
struct wire_fabric_keys {
    uint8_t frames[32];
    uint8_t windows[16];
};

struct wire_fabric_terms {
    uint32_t provider;
    uint16_t port;    /* verbs and tcp: where the endpoint listens, at ip */
    uint16_t windows; /* 1: file data may travel by RMA */
    uint8_t ip[16];
    uint64_t name;      /* shm: of both endpoints */
    uint8_t ticket[16]; /* the endpoint takes only who shows it */
    struct wire_fabric_keys keys[2];
};
FORMAT_SIZE(struct wire_fabric_terms, 144);

struct wire_fabric_rep {
    struct wire_body body;
    struct wire_fabric_terms terms; /* ASK */
};
FORMAT_SIZE(struct wire_fabric_rep, 152);

/* What one send of the fabric carries: this, and bytes of one message. On verbs and tcp both are
 * in a TLS record. Counts wrap around. */
struct wire_frame {
    uint32_t after; /* so many messages went by TLS before it */
    uint32_t taken; /* the sender is done with so many frames of the other end */
};
FORMAT_SIZE(struct wire_frame, 8);

enum wire_note_kind {
    NOTE_STATE,  /* only by TLS, and not counted in `after` */
    NOTE_OFFER,  /* a request; the payload of its reply may be written into the window */
    NOTE_PLACED, /* a reply whose payload has been written there */
    NOTE_FETCH,  /* a request whose payload is to be read from the window */
};

/* FABRIC_NOTE: what the two ends of a link say to each other. It is not answered, and only env sees
 * it. But for NOTE_STATE, its tail is the header and the body of a message. */
struct wire_fabric_note_req {
    struct wire_body body;
    uint32_t kind;    /* enum wire_note_kind */
    uint32_t awake;   /* STATE: 1: the sender polls */
    uint32_t sent;    /* STATE: so many frames come before all that follows by TLS */
    uint32_t taken;   /* STATE: as in a frame */
    uint64_t address; /* OFFER, FETCH: the window, in memory of the client */
    uint64_t key;
    uint64_t bytes;
    uint64_t nonce;  /* PLACED, FETCH: of the tag */
    uint8_t tag[16]; /* GMAC of the payload; not on shm */
};
FORMAT_SIZE(struct wire_fabric_note_req, 72);
struct wire_fabric_note_rep {
    struct wire_body body;
};
FORMAT_SIZE(struct wire_fabric_note_rep, 8);

/* A part of STATUS: the connections of clients that have asked for a fabric. */
struct wire_fabric_status {
    uint32_t links[FABRIC_PROVIDERS];
    uint32_t fallbacks; /* they stay on TCP, */
    int32_t error;      /* one of them for this reason */
    uint32_t zero;
    /* Since the start: */
    uint64_t messages;      /* sent and received in frames */
    uint64_t read_bytes;    /* by RMA, from clients */
    uint64_t written_bytes; /* by RMA, to clients */
};
FORMAT_SIZE(struct wire_fabric_status, 48);

#endif
