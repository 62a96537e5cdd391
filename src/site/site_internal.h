/* SPDX-License-Identifier: MIT */
#ifndef CFS_SITE_SITE_INTERNAL_H
#define CFS_SITE_SITE_INTERNAL_H

#include "base/htable.h"
#include "client/client_feed.h"
#include "env/gather.h"
#include "map/site.h"
#include "pack/squeeze.h"
#include "site/admin.h"
#include "site/offer.h"
#include "site/site.h"

enum { SITE_WIDTH = 32 }; /* inodes that are worked on at once */

/* Inode numbers, each once. */
struct ino_set {
    uint64_t all[SITE_WANTS_MAX];
    uint32_t count;
};

/* line.c */
struct line {
    struct rpc *lanes[SITE_LANES]; /* of the site that calls, */
    struct net_addr addr;          /* and whom it calls */
    uint64_t sessions[SITE_LANES]; /* of the one that is called: the caller's; 0: none has called */
    uint64_t key_nonce;            /* of the key that the lanes use */
    uint64_t number;               /* of the next turn */
    uint64_t heard_ns;             /* 0: never */
    uint64_t round_ns;
    uint64_t paced_ns[2]; /* what was sent, and received, is paid for until then */
    struct timer guard;   /* ends an attempt in which nothing is heard */
    uint32_t next_lane;
    uint32_t next_addr;
    enum wire_site_rest peer_rest;
    int error;           /* that has ended the last attempt; 0: one runs */
    int broken;          /* that a lane has met in this attempt */
    bool dials;          /* a fiber does */
    bool peer_news;      /* the other site has something for a turn */
    struct site_lag lag; /* what it has for us, */
    uint64_t lag_ns;     /* as of then; 0: never */
};

struct site {
    struct site_options options;
    struct site_stats stats;
    struct client *client; /* the applier; NULL until this node has had the line */
    struct squeezer *squeezer;
    struct collector *collector;
    struct fetcher *fetcher;
    struct line line;
    struct ino_set wants; /* inodes that the other site is to offer in its next turn */
    struct waitq news;    /* there may be something for a turn, or the map has changed */
    struct fiber_mutex join_mutex;
    struct fiber_mutex turn_mutex;
    uint64_t term;       /* that we have claimed in all groups; 0: none */
    uint64_t tenure;     /* counts claims before which another node may have had a term */
    uint64_t known_term; /* the highest that a group or the other site has named */
    uint64_t wary_ns;    /* until then, a look does not wait long for a mount (step.c) */
    uint64_t stuck_ino;
    uint64_t stuck_ns; /* when the log said so last */
    int stuck_error;
    bool seeds; /* a fiber does */
};

/* ---- site.c ---------------------------------------------------------------------------------- */

static inline const struct map_view *site_view(const struct site *site)
{
    return map_client_view(client_map(site->client));
}
uint64_t site_wall_ns(const struct site *site);
enum wire_site_rest site_rest(const struct site *site);
/* Start the applier's client, and wait until it has the node's map. */
may_yield void site_await_client(struct site *site);
/* Become the applier of all groups; all that they have is on media then. -ERR_NOT_APPLIER: somebody
 * has that term, or a higher one (known_term). */
may_yield must_check int site_claim(struct site *site, uint64_t term);
/* The inode cannot be offered or merged, for that error; 0: it can. */
void site_note_stuck(struct site *site, uint64_t ino, int error);
/* A number for an inode that the applier makes (conflict.c). */
uint64_t site_own_ino(uint64_t hash, bool is_dir);
/* A set that is full stays as it is. */
void ino_set_add(struct ino_set *set, uint64_t ino);

/* ---- step.c: the applier and its own cluster ------------------------------------------------- */

enum site_look_flags {
    LOOK_RECALLS = 1, /* the write lease first */
    LOOK_DURABLE = 2, /* what it returns is on media */
    LOOK_XATTRS = 4,
    LOOK_ALL_LINKS = 8, /* whatever memory they take */
};
/* An inode as it is here. There need not be one. It has all names and receipts, but of other links
 * only the first ones: more than an offer holds. -ERR_CHANGED: it changes too fast; -ERR_TIMED_OUT:
 * a mount keeps it; errors of the client. */
may_yield must_check int site_look(struct site *site, uint64_t ino, uint32_t flags,
                                   struct offer *ret_offer);
/* The same for the inode of their offer, and also with each link that this has. */
may_yield must_check int site_look_for(struct site *site, const struct offer *theirs,
                                       uint32_t flags, struct offer *ret_offer);
/* What the name means here; 0: nothing. -ERR_TIMED_OUT: a mount keeps the directory. */
may_yield must_check int site_find(struct site *site, struct client_place place, uint64_t *ret_ino);
/* One name of an inode that lives here. room: for the name. -ENOENT: none was found. */
may_yield must_check int site_find_name(struct site *site, const struct offer *ours,
                                        char room[META_NAME_MAX], struct client_place *ret_place);
/* Give an inode the list's extended attributes of a part, and no others. */
struct site_xattrs {
    enum feed_part part;
    struct slice has; /* its own */
    struct slice list;
    struct slice except; /* a name that counts as not in the list */
};
may_yield must_check int site_set_xattrs(struct site *site, uint64_t ino,
                                         const struct site_xattrs *change);
/* The volume that begins at that directory. -EXDEV: none does here. */
must_check int site_volume_at(const struct site *site, uint64_t root, uint32_t *ret_volume);

/* A FEED_STEP that is being put together. Names and bytes are borrowed. */
struct step {
    uint64_t ino;
    uint32_t lives; /* of the look on which it rests (S9) */
    struct wire_feed_step head;
    struct slice from;
    struct slice to;
    struct slice data;
    struct step_note {
        struct wire_feed_note head;
        struct slice name;
    } notes[FEED_NOTES_MAX];
};
/* One that does nothing yet, and expects of the inode what `ours` says. */
void step_init(struct step *step, const struct offer *ours);
/* The values for the parts that it will set, or for what it will make. */
void step_values(struct step *step, const struct offer *from);
void step_receive(struct step *step, enum feed_part part, uint64_t mark);
void step_remove(struct step *step, struct client_place place);
void step_add(struct step *step, struct client_place place, uint32_t volume);
/* It must have room. */
void step_note(struct step *step, enum wire_feed_act act, const struct offer_link *link,
               uint64_t stamp);
/* Errors as format/verb_table.h names them. */
may_yield must_check int step_run(struct site *site, const struct step *step);
/* The same for one that makes a file without a name. */
may_yield must_check int step_make_file(struct site *site, const struct step *step,
                                        struct client_file **ret_file);
static inline struct client_place link_place(const struct offer_link *link)
{
    return (struct client_place){link->dir, link->name};
}
/* As whom the applier opens files. */
extern const struct client_cred site_root, site_reader, site_keeper;

/* ---- collect.c: what is offered -------------------------------------------------------------- */

struct offers {
    struct offer *all;
    uint32_t count;
};
void offers_fini(struct offers *offers);

void collector_init(struct site *site);
/* An attempt begins: all feeds are read again. */
void collector_reset(struct site *site);
/* Have all servers tell us when their feeds grow, for as long as the other site is heard. */
void collector_watch(struct site *site);
/* When there is something to collect; 0: not before there is news. */
uint64_t collector_due_ns(const struct site *site);
/* Collect the next offers, the wanted ones first. They are borrowed until collector_judged. */
may_yield must_check int collector_collect(struct site *site, const struct ino_set *wants,
                                           const struct offers **ret_offers);
/* The other site has merged them: an enum wire_site_verdict for each. -ERR_CORRUPT_WIRE. */
may_yield must_check int collector_judged(struct site *site, struct slice verdicts);

/* ---- merge.c --------------------------------------------------------------------------------- */

/* Merge what the other site has offered. ret_verdicts: one for each. An error ends the attempt. */
may_yield must_check int site_merge(struct site *site, const struct offers *offers,
                                    uint8_t *ret_verdicts);
/* Push one name aside that a program has given the inode, and that is its parking name (N8 of
 * merge_name.c). 0: it has none. -ERR_CHANGED: look again. Errors of step_run. */
may_yield must_check int site_clear_parking(struct site *site, const struct offer *ours);

/* ---- fetch.c, serve.c: the bytes of large files ---------------------------------------------- */

struct fetch;
void fetcher_init(struct site *site);
/* The bytes of their file, if they are here; else NULL, and the inode is wanted when they are. */
may_yield must_check int fetch_get(struct site *site, const struct offer *theirs,
                                   const struct offer *ours, struct fetch **ret_fetch);
/* The mark that they are at least as new as. */
uint64_t fetch_mark(const struct fetch *fetch);
/* Are they as new as all names of the offer? */
bool fetch_covers(const struct fetch *fetch, const struct offer *theirs);
/* For a file that lives here: are they other bytes than it has? Put them there, durably.
 * -ERR_CHANGED: a program has written to it. */
bool fetch_differs(const struct fetch *fetch);
may_yield must_check int fetch_commit(struct fetch *fetch);
/* Nobody needs the bytes of that inode any more, if there are any. */
may_yield void fetch_drop(struct site *site, uint64_t ino);
/* Has the inode a fetch? One that is dropped counts until it has stopped writing. */
bool fetch_exists(const struct site *site, uint64_t ino);
/* After a turn: give up what nobody has asked for lately. */
may_yield void fetcher_tidy(struct site *site);
uint32_t fetcher_count(const struct site *site);
/* Read a range into room; zeroes behind the end of the file. Returns how many bytes it had. */
may_yield must_check int site_read(struct client_file *file, uint64_t offset, uint32_t bytes,
                                   uint8_t *room);
/* Never 0. */
uint64_t site_hash(struct slice content, uint64_t seed);
may_yield void site_serve_read(struct site *site, struct rpc_request *request);

/* ---- frame.c --------------------------------------------------------------------------------- */

/* Append a frame with a content of at most SITE_PIECE_BYTES. squeezer NULL: as it is. */
void frame_put(struct squeezer *squeezer, struct writer *writer, struct slice content,
               uint64_t seed);
/* Read a frame whose content has so many bytes. Returns its method; for SITE_PIECE_SAME and
 * SITE_PIECE_ZERO, room is untouched. -ERR_CORRUPT_WIRE. */
must_check int frame_take(struct squeezer *squeezer, struct reader *reader, uint64_t seed,
                          uint8_t *room, uint32_t bytes);

/* ---- line.c, seed.c -------------------------------------------------------------------------- */

void line_start(struct site *site);
void line_map_changed(struct site *site);
/* A request to the other site, beside the turns. -ENOTCONN; errors of rpc_call. */
may_yield must_check int line_call(struct site *site, struct rpc_call *call);
/* Count so many bytes, and wait as the administrator's limit demands. */
may_yield void line_pace(struct site *site, uint32_t bytes, bool received);
/* Has the other site spoken lately? */
bool line_is_heard(const struct site *site);

/* Put what unseeded volumes have into the feeds, in the background. We have a term. */
void seed_start(struct site *site);

#endif
