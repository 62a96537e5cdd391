/* SPDX-License-Identifier: MIT */
#ifndef CFS_FORMAT_WIRE_SITE_H
#define CFS_FORMAT_WIRE_SITE_H

#include "format/wire_feed.h"
#include "format/wire_map.h"

/* What two sites say to each other, and what administrators say of them (theory in site/site.c). */

/* SITE_SET, to the map's leader. Tail: struct map_site_settings, then our key at the other site, if
 * that is new. */
struct wire_site_set_req {
    struct wire_body body;
    uint32_t state; /* as in the tail, for the audit log */
    uint32_t paused;
};
FORMAT_SIZE(struct wire_site_set_req, 16);
struct wire_site_set_rep {
    struct wire_map_changed changed;
};

/* SITE_JOIN: a stranger with an invitation, to any node. The answer's tail is his key. -EACCES: no
 * such invitation; -EALREADY: another site has joined by it; -ENOSPC: no number is left for him;
 * -ERR_BUSY: ask again, or ask another node. */
struct wire_site_join_req {
    struct wire_body body;
    struct format_uuid cluster; /* his own */
    uint64_t secret[2];
    uint32_t last_number; /* as in his map */
    uint32_t after; /* low bits of the version that the site's settings had before the invitation */
};
FORMAT_SIZE(struct wire_site_join_req, 48);
struct wire_site_join_rep {
    struct wire_body body;
    uint32_t number; /* his from now on */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_site_join_rep, 16);

enum {
    SITE_LANES = 8, /* connections of the line; the first one is for turns */
    SITE_OFFERS_MAX = 1024,
    SITE_WANTS_MAX = 1024,
    SITE_TURN_BYTES_MAX = 4 << 20, /* before it is compressed */
    SITE_PIECE_BYTES = 64 << 10,
    SITE_WINDOW_PIECES = 16,
    SITE_WINDOW_BYTES = SITE_WINDOW_PIECES * SITE_PIECE_BYTES,
};

/* Bytes on the line are frames: this struct, and `bytes` bytes. */
struct wire_site_frame {
    uint64_t hash;   /* of its content: hash_bytes, with the message's seed */
    uint32_t method; /* enum pack_method, or enum wire_site_piece */
    uint32_t bytes;
};
FORMAT_SIZE(struct wire_site_frame, 16);
enum wire_site_piece { SITE_PIECE_SAME = 100, SITE_PIECE_ZERO = 101 };

/* What has become of an offer. */
enum wire_site_verdict {
    SITE_LATER = 0, /* nothing that the sender could act on */
    SITE_TAKEN = 1, /* a flag: the marks that its receipts name are gone for good */
    SITE_DONE = 2,  /* a flag: all its marks have receipts now */
    SITE_WHOLE = 4, /* a flag: the receiver lacks the inode, and the offer lacks some of it */
};

/* Why nothing travels. */
enum wire_site_rest {
    SITE_RUNS = 0,
    SITE_PAUSED = 1,
    SITE_CLOSED = 2, /* by the schedule */
    SITE_SEEDS = 3,  /* what was there before is being put into the feeds */
    SITE_ALONE = 4,  /* it has failed over */
    SITE_RESTS,
};

/* SITE_TURN: the caller has merged the last answer's offers, and sends his own. The callee merges
 * them, and answers alike. Payload, as frames of SITE_PIECE_BYTES: u64 wants[want_count], a byte of
 * enum wire_site_verdict for each offer of the last message (padded to 8), then the offers: struct
 * wire_feed_inode and what follows it. */
struct wire_site_turn {
    struct wire_body body;
    uint64_t term;   /* of this attempt; in an answer: the newest that the callee knows */
    uint64_t number; /* of the turn in this attempt, from 0. Turn 0 has no payload */
    uint64_t lanes[SITE_LANES]; /* the caller's sessions */
    uint64_t seed;
    uint32_t bytes; /* of the payload's content */
    uint32_t want_count;
    uint32_t verdict_count;
    uint32_t offer_count;
    uint32_t rest; /* enum wire_site_rest; not 0: nothing else counts, and the attempt is over */
    uint32_t more; /* the sender has something for another turn */
};
FORMAT_SIZE(struct wire_site_turn, 120);
struct wire_site_turn_req {
    struct wire_site_turn turn;
};
struct wire_site_turn_rep {
    struct wire_site_turn turn;
};

/* SITE_WAIT: answered when the callee has something for a turn (status 1), or after some seconds
 * (0). Each lane has one under way, so the callee can always call back. */
struct wire_site_wait_req {
    struct wire_body body;
    uint64_t term; /* 0: only wait */
};
FORMAT_SIZE(struct wire_site_wait_req, 16);
struct wire_site_wait_rep {
    struct wire_body body;
};

/* SITE_READ: either way. The answer's payload has a frame for each piece of the window, up to
 * `size`. -ESTALE: the file is gone, or shorter than that. */
struct wire_site_read_req {
    struct wire_body body;
    uint64_t ino;
    uint64_t offset; /* a multiple of SITE_WINDOW_BYTES */
    uint64_t size;   /* of the file, as it was offered */
    uint64_t seed;
    uint64_t hashes[SITE_WINDOW_PIECES]; /* of the pieces that the caller has; 0: he has none */
};
FORMAT_SIZE(struct wire_site_read_req, 168);
struct wire_site_read_rep {
    struct wire_body body;
    uint64_t hole_end; /* there is nothing but zeroes from the window up to here; 0: there is */
};
FORMAT_SIZE(struct wire_site_read_rep, 16);

/* SITE_LAG: either way. The answer's tail: struct wire_feed_sum[] of the callee. */
struct wire_site_lag_req {
    struct wire_body body;
};
struct wire_site_lag_rep {
    struct wire_body body;
    uint32_t partial; /* the feeds are too long to be counted: there is more */
    uint32_t zero;
};
FORMAT_SIZE(struct wire_site_lag_rep, 16);

/* SITE_STATE: anybody who may ask for the status, to the node that has the line. Tail: struct
 * wire_feed_sum[] of the other site, as of lag_age_ns ago. */
struct wire_site_state_req {
    struct wire_body body;
};
struct wire_site_state_rep {
    struct wire_body body;
    uint64_t silent_ns;  /* since the other site said anything; UINT64_MAX: it never has */
    uint64_t lag_age_ns; /* UINT64_MAX: it never has said what it has for us */
    uint64_t round_ns;   /* there and back */
    uint64_t sent_bytes; /* on the line, since this process started */
    uint64_t received_bytes;
    uint64_t stuck_ino;  /* the last offer that could not be merged for an error, or 0, */
    int32_t stuck_error; /* and that error */
    int32_t line_error;  /* that has ended the last attempt; 0: the line works */
    uint32_t rest;       /* enum wire_site_rest: of this site, */
    uint32_t peer_rest;  /* and of the other one */
    uint32_t partial;    /* as in SITE_LAG */
    uint32_t fetches;    /* files whose bytes are on their way here */
};
FORMAT_SIZE(struct wire_site_state_rep, 80);

#endif
