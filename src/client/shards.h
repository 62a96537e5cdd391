/* SPDX-License-Identifier: MIT */
#ifndef CFS_CLIENT_SHARDS_H
#define CFS_CLIENT_SHARDS_H

/* Split directories, as a client sees them (theory in shards.c). */

#include "env/env.h"
#include "format/shard.h"

struct client;
struct client_cred;
struct meta_call;

enum { CLIENT_SPLIT_DIRS = 16 };

/* The fields are private. */
struct client_shards {
    struct shard_routes routes;
    struct client_split_dir {
        uint64_t ino;
        struct wire_attr attr; /* all that shards do not add up */
        uint64_t asked_ns;     /* all shards were asked then, */
        uint64_t void_ns;      /* which does not count if it is not later than this */
        uint64_t echo_ns;      /* a change of ours was asked for then, which told the rights */
        uint32_t echo_shard;   /* and this shard has answered it */
        uint32_t rounds;       /* that ask all shards now */
        struct shard_set set;
        struct client_shard {
            struct shard_sum sum;
            uint64_t heard_ns;
        } shards[SHARDS_MAX];
    } dirs[CLIENT_SPLIT_DIRS];
    struct waitq round_ended;
};
void shards_init(struct client_shards *shards);

/* The shard that a request is sent to. dir: its req.ino, as the client's callers number it. */
uint8_t shards_route(const struct client *client, uint64_t dir, const struct meta_call *meta);
/* The request was answered with -ERR_ELSEWHERE. True: send it again, by shards_route. */
may_yield bool shards_bounced(struct client *client, uint64_t dir, const struct meta_call *meta,
                              uint32_t bounces);
/* A change of ours has ended. attr: of the shard that it was sent to, or NULL: not known. */
void shards_changed(struct client *client, const struct meta_call *meta,
                    const struct wire_attr *attr);
/* A change of ours may have changed any directory but that one. */
void shards_forget_others(struct client *client, uint64_t dir);
/* The attributes of a split directory, if they may be used without asking. */
bool shards_known(const struct client *client, const struct client_cred *cred, uint64_t ino,
                  struct wire_attr *ret_attr);
/* The shard to ask for attributes: during an echo any one knows enough. */
uint8_t shards_near(const struct client *client, const struct client_cred *cred, uint64_t ino);
/* attr is an answer with ATTR_SPLIT. Make it that of the whole directory. Errors of GETATTR. */
may_yield must_check int shards_sum(struct client *client, const struct client_cred *cred,
                                    uint64_t deadline_ns, struct wire_attr *attr);

#endif
