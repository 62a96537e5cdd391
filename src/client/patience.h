/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_PATIENCE_H
#define CFS_CLIENT_PATIENCE_H

#include "client/kept.h"
#include "env/env.h"

/* How long a caller wants to wait. */
struct client_patience {
    bool over; /* for other programs, in client_lock: until somebody else ends it */
    struct waitq wait;
    uint64_t until_ns; /* for servers; 0: io_timeout for each request */
    bool dropped;      /* nobody wants the answer any more */
    bool in_vain;      /* out: a request got no answer */
};
void client_patience_init(struct client_patience *patience);
void client_patience_end(struct client_patience *patience);
/* From now on, the calls of this fiber wait so long. It is at work (client_work_begin). NULL: as
 * long as the client's options say. */
void client_patience_use(struct client_patience *patience);
/* A verb whose waits have one io_timeout together, also if its caller has no patience. */
struct client_verb {
    struct client_patience patience;
    struct client_work work;
    struct client_work *outer; /* of the fiber before; or NULL */
};
void client_verb_begin(struct client_verb *verb, struct client *client);
void client_verb_end(struct client_verb *verb);
/* Has the time of a wait for servers run out? 0 never does. A stop of this process does not end it
 * (env/stop.h). */
bool client_is_due(uint64_t deadline_ns);
/* Put a deadline off, unless it is 0. This fiber's patience then lasts until it at least. */
void client_patience_extend(uint64_t by_ns, uint64_t *deadline_ns);
/* The same by the time since since_ns, if calls have been waiting for the tier. */
void client_patience_excuse(const struct client *client, uint64_t since_ns, uint64_t *deadline_ns);
/* The calls that use it end soon, with -EIO or -ERR_CANCELED. One that has sent a change waits for
 * its outcome (dropped.c). */
void client_patience_drop(struct client *client, struct client_patience *patience);
/* Has a call waited in vain, and no server has answered anything since it began? */
bool client_is_silent(const struct client *client);
/* It is so from now on, until a server answers. An earlier process has waited. */
void client_fall_silent(struct client *client);
/* Is a request to a server under way? */
bool client_is_asking(const struct client *client);
/* When a server last ended a request, or said that it waits for the tier; 0: never. */
uint64_t client_heard_ns(const struct client *client);
/* That of this fiber, or NULL. */
struct client_patience *client_patience_now(void);
/* Between these two, a fiber whose call was dropped waits as long as the options say. */
struct client_patience *client_tidying_begins(void);
void client_tidying_ends(struct client_patience *dropped);

#endif
