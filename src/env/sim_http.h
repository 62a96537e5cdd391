/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_SIM_HTTP_H
#define CFS_ENV_SIM_HTTP_H

/* Web servers of the simulated world. They are outside the cluster's network, so partitions do not
 * affect them. A host without a server refuses connections. */

#include "env/http.h"
#include "env/sim.h"

struct sim_http_outcome {
    int result;        /* of http_perform */
    uint64_t delay_ns; /* until the caller sees it, unless its deadline comes first */
};

/* The test owns it. It must not lie on a node's heap. */
struct sim_http_server {
    const char *host; /* as in the URL, with the port if it has one; NULL: every host */
    /* Called at the moment of the request, with the default heap. Fills in the answer. */
    struct sim_http_outcome (*serve)(struct sim_http_server *server,
                                     const struct http_request *request,
                                     struct http_answer *answer);
    struct list link; /* for env's use */
};
void sim_http_add(struct sim *sim, struct sim_http_server *server);
void sim_http_remove(struct sim_http_server *server);

#endif
