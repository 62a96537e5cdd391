/* SPDX-License-Identifier: MIT */
/* Data of files that are not there.
 *
 * Problem. When all nodes lose their memory at once, what was not flushed is lost. Then an inode
 * may be gone while data of its file, in other groups, were flushed. No name leads to them, and
 * nobody deletes them.
 *
 * Way. After a group of metadata has lost its memory, each primary of data goes through the files
 * of which its group has data, once, and names them to the groups of their inodes. These delete
 * what belongs to no inode (meta/lost.c). They do so once a day in any case: a client that does not
 * keep to the rules may have left data that no size tells of.
 *
 * Why that deletes nothing else. An inode number is used once. Data are written only after the
 * inode was made and acknowledged. So if an inode is not there, it has been deleted or lost, and
 * does not come back. What snapshots see of a file is in another table, and stays. */
#include <stdlib.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/plant.h"
#include "data/lost.h"

#define LOOK_NS     (30 * NS_PER_S)
#define DAY_NS      (86400 * NS_PER_S)
#define PATIENCE_NS (20 * NS_PER_S)
#define REST_NS     (5 * NS_PER_MS) /* after each question: programs come first */

/* How often groups of metadata have lost their memory, together. */
static uint64_t count_losses(const struct map_view *view)
{
    uint64_t losses = 0;
    for (uint32_t i = 0; view && i < view->header->group_count; i++) {
        if (view->groups[i].kind == MAP_GROUP_META)
            losses += view->groups[i].cold_starts;
    }
    return losses;
}

/* Name those of them to the group whose inodes are there. */
static may_yield int ask(struct data_service *service, uint32_t group, const struct file_id *files,
                         uint32_t count, uint32_t *ret_rests)
{
    const struct wire_files_req body = {0};
    struct wire_files_rep reply = {0};
    struct map_ask ask = {
        .type = RPC_FILES,
        .route = MAP_ROUTE_GROUP,
        .group = group,
        .body = &body,
        .tail = {slice_of(files, count * sizeof files[0])},
        .deadline_ns = env_now_ns() + PATIENCE_NS,
    };
    struct slice rests;
    int result = map_ask(&service->asker, &ask);
    if (result >= 0 && (!rpc_reply_body(&ask.rpc, &reply, sizeof reply, &rests) ||
                        rests.bytes != count * sizeof ret_rests[0]))
        result = -ERR_CORRUPT_WIRE;
    if (result >= 0)
        memcpy(ret_rests, rests.data, rests.bytes);
    map_ask_fini(&ask);
    if (reply.lost > 0)
        log_info("data-lost-files", "files=%u meta_group=%u effect=\"their data are deleted\"",
                 reply.lost, group);
    return MIN(result, 0);
}

static int by_ino(const void *a, const void *b)
{
    const struct file_id *left = a, *right = b;
    return left->ino < right->ino ? -1 : left->ino > right->ino;
}

/* The groups of inodes are those of ranges of numbers. */
int data_files_ask(struct data_service *service, struct file_id *files, uint32_t count,
                   uint32_t *ret_rests)
{
    struct map_view *view = map_view_get(map_client_view(service->asker.map));
    int result = 0;
    qsort(files, count, sizeof files[0], by_ino);
    for (uint32_t i = 0, end; i < count && result == 0; i = end) {
        uint32_t group = map_view_of_ino(view, files[i].ino)->id;
        for (end = i + 1; end < count && map_view_of_ino(view, files[end].ino)->id == group;)
            end++;
        result = ask(service, group, files + i, end - i, ret_rests + i);
    }
    map_view_put(view);
    return result;
}

static may_yield int look(struct data_service *service, const struct data_group *dg,
                          struct file_id files[FILES_ASKED_MAX])
{
    struct data_key from = data_key_make(dg->id, (struct file_id){0}, 0);
    uint32_t rests[FILES_ASKED_MAX];
    struct group *group;
    int result;
    while ((result = data_look_files(service, &from, files, FILES_ASKED_MAX)) > 0) {
        result = data_files_ask(service, files, (uint32_t)result, rests);
        if (result == 0)
            result = group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, false, &group);
        if (result < 0)
            break;
        fiber_sleep(REST_NS);
    }
    return result;
}

/* All groups that this node leads, and that have not been looked at since the last loss. */
static may_yield void look_at_all(struct data_service *service, uint64_t losses)
{
    struct file_id *files = mem_alloc(FILES_ASKED_MAX * sizeof files[0]);
    uint64_t count;
    struct htable_node **nodes = htable_nodes(&service->groups, &count);
    for (uint64_t i = 0; i < count; i++) {
        struct data_group *dg = container_of(nodes[i], struct data_group, node);
        struct group *group;
        if (dg->losses_seen == losses ||
            group_find_serving(service->host, MAP_GROUP_DATA, dg->id, 0, false, &group) < 0)
            continue;
        int result = look(service, dg, files);
        if (result == 0)
            dg->losses_seen = losses;
        else
            log_debug("data-lost-files", "group=%u error=%s effect=\"tried again\"", dg->id,
                      error_name(result));
    }
    mem_free(nodes);
    mem_free(files);
}

void data_lost_fiber(void *arg)
{
    struct data_service *service = arg;
    for (;;) {
        fiber_sleep(LOOK_NS);
        uint64_t losses = count_losses(map_client_view(service->asker.map)) + env_now_ns() / DAY_NS;
        if (losses > 0 && !PLANT(DATA_LOST_KEPT))
            look_at_all(service, losses);
    }
}
