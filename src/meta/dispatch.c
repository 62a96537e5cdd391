/* SPDX-License-Identifier: MIT */
/* Finds the verb of a request (format/verb_table.h). */
#include "meta/op.h"

static const struct meta_verb verbs[RPC_TYPE_MAX + 1] = {
#define VERB_READ(name)   .read = op_##name
#define VERB_CHANGE(name) .change = op_##name
#define META_VERB(NAME, name, number, does, bits)                                                  \
    [number] = {.type = RPC_##NAME, .flags = (bits), VERB_##does(name)},
#include "format/verb_table.h"
#undef META_VERB
#undef VERB_CHANGE
#undef VERB_READ
};

const struct meta_verb *meta_verb(uint32_t type)
{
    assert(type <= RPC_TYPE_MAX && verbs[type].type != 0);
    return &verbs[type];
}

static may_yield void serve(void *context, struct rpc_request *request)
{
    meta_serve(context, meta_verb(request->header->type), request);
}

void meta_register_verbs(struct meta_service *service)
{
    for (uint32_t type = 0; type <= RPC_TYPE_MAX; type++) {
        if (verbs[type].type != 0)
            rpc_register(service->rpc, verbs[type].type, serve, service);
    }
}
