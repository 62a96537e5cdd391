/* SPDX-License-Identifier: MIT */
/* Checks a request for data before anything else is done with it, because all of it comes from
 * outside. group_find_serving checks the kind of group. */
#include "data/data_internal.h"

#include "base/plant.h"
#include "format/disk_data.h"
#include "format/disk_meta.h"
#include "map/rights.h"
#include "map/site.h"

static_assert(DATA_OBJECTS_MAX == META_FILE_SIZE_MAX / OBJECT_BYTES, "the same limit");

static const struct map_view *view_of(const struct data_service *service)
{
    return service->asker.map ? map_client_view(service->asker.map) : NULL;
}

/* Directories have no data, and 0 names nothing. */
static bool is_file(const struct file_id *file)
{
    return file->ino != 0 && !(file->ino & META_INO_DIR);
}

static bool in_object(const struct wire_obj_req *body)
{
    return body->bytes > 0 && body->offset < OBJECT_BYTES &&
           body->bytes <= OBJECT_BYTES - body->offset;
}

static bool in_blocks(const struct wire_obj_req *body)
{
    return body->bytes % DATA_BLOCK_BYTES == 0 && body->offset % DATA_BLOCK_BYTES == 0;
}

int data_check_request(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    bool fits = false;
    switch (request->header->type) {
    case RPC_OBJ_SYNC:
        return 0; /* of the whole group */
    case RPC_OBJ_READ:
    case RPC_OBJ_FETCH:
        fits = in_object(body) && in_blocks(body) && body->bytes <= DATA_IO_MAX;
        break;
    case RPC_OBJ_WRITE:
        fits = in_object(body) && body->bytes <= DATA_IO_MAX;
        break;
    case RPC_OBJ_COPY:
        fits = in_object(body) && is_file(&body->from) &&
               body->from_offset <= META_FILE_SIZE_MAX - body->bytes;
        break;
    case RPC_OBJ_PUNCH:
    case RPC_OBJ_ALLOCATE:
        fits = in_object(body);
        break;
    case RPC_OBJ_TRUNCATE:
    case RPC_OBJ_MAP:
    case RPC_OBJ_WHERE:
        fits = body->offset <= OBJECT_BYTES;
        break;
    default:
        WRONG("registered for requests for data only");
    }
    const bool shared = body->file.volume == DATA_VOLUME_SHARED; /* a member repairs its copy */
    if (!fits || !is_file(&body->file) || body->index >= DATA_OBJECTS_MAX ||
        (body->file.volume >= DATA_VOLUME_HOLDS &&
         (!shared || request->header->type != RPC_OBJ_FETCH)))
        return -EINVAL;
    const struct map_view *view = view_of(service);
    if (request->header->type == RPC_OBJ_COPY && view &&
        map_view_class(view, body->from.copies)->count == 0)
        return -ERR_NOT_PRIMARY; /* its groups may be new; to wait for them would hold locks */
    if (request->header->type == RPC_OBJ_FETCH && (shared || !PLANT(DATA_FETCH_PLACED)))
        return 0; /* it names a row, which does not know its file's spread */
    if (request->header->type == RPC_OBJ_TRUNCATE || request->header->type == RPC_OBJ_MAP ||
        PLANT(DATA_PLACE_IGNORED))
        return 0; /* they are about all objects that the group has of the file */
    return group_check_object(service->host, request->header->group, body->file, body->index);
}

static int check_fixed(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    const struct map_view *view = view_of(service);
    uint32_t type = request->header->type;
    bool reads = type == RPC_OBJ_READ || type == RPC_OBJ_FETCH || type == RPC_OBJ_MAP ||
                 type == RPC_OBJ_WHERE || type == RPC_OBJ_SYNC;
    if (reads || request->peer_node || !view)
        return 0;
    if (map_view_retains(view, body->file.volume) && !PLANT(DATA_DATE_UNSEEN))
        return -EPERM;
    /* The applier is a client with a node's key. */
    if (request->caller.role == KEY_NODE || !map_view_receives(view, body->file.volume))
        return 0;
    return request->header->map_version > view->header->version ? -ERR_STALE_MAP : -EROFS;
}

/* M13 in map/machine.c */
static int check_loss(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    const struct map_view *view = view_of(service);
    const struct map_group *group = view ? map_view_group(view, request->header->group) : NULL;
    const uint32_t type = request->header->type;
    if (!group || type == RPC_OBJ_SYNC || type == RPC_OBJ_TRUNCATE ||
        (type == RPC_OBJ_MAP && (body->flags & OBJ_COUNT)))
        return 0; /* stat and unlink work */
    const bool from_lost = type == RPC_OBJ_COPY && body->from.copies == group->copies &&
                           body->from.volume < group->lost_below; /* it may share blocks here */
    return body->file.volume < group->lost_below || from_lost ? -ERR_GIVEN_UP : 0;
}

int data_check_volume(const struct data_service *service, const struct rpc_request *request)
{
    const int result = check_fixed(service, request);
    return result < 0 ? result : check_loss(service, request);
}

/* A capability may be older than the key that shows it (B2 in cap.c). A volume that our map lacks
 * is new, or has no data. */
static bool is_hidden(const struct data_service *service, const struct rpc_request *request,
                      uint32_t volume)
{
    const struct map_view *view = view_of(service);
    return view && map_view_volume(view, volume) &&
           !map_rights_see(map_view_rights(view, &request->caller), view, volume);
}

static bool has_right(const struct data_service *service, const struct rpc_request *request,
                      const struct file_id *file, const struct wire_cap *cap, uint32_t right)
{
    const struct wire_obj_req *body = request->body;
    const struct map_rights *rights = map_view_rights(view_of(service), &request->caller);
    return cap_allows(&service->secret, map_rights_holder(rights, body->session), file, cap,
                      right) &&
           !is_hidden(service, request, file->volume);
}

/* For stat, so without a capability. Smaller ranges would tell where the holes are. */
static bool may_count(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    const struct map_view *view = view_of(service);
    return body->offset == 0 && body->room % DATA_OBJECT_BLOCKS == 0 &&
           map_rights_see(map_view_rights(view, &request->caller), view, body->file.volume);
}

bool data_may_ask(const struct data_service *service, const struct rpc_request *request)
{
    const struct wire_obj_req *body = request->body;
    uint32_t type = request->header->type;
    if (request->peer_node || type == RPC_OBJ_SYNC || PLANT(DATA_CAP_UNSEEN))
        return true;
    if (body->slot >= DATA_SERVER_SLOT(UINT32_MAX) ||
        body->file.spread_proof != cap_spread_proof(&service->secret, body->file))
        return false;
    if (type == RPC_OBJ_MAP && (body->flags & OBJ_COUNT))
        return may_count(service, request);
    if (type == RPC_OBJ_MAP && body->cap.snapshot != 0)
        return false; /* it shows the file as it is now */
    if (type == RPC_OBJ_MAP && has_right(service, request, &body->file, &body->cap, CAP_WRITES))
        return true; /* a writer may seek holes, too */
    bool reads = type == RPC_OBJ_READ || type == RPC_OBJ_MAP || type == RPC_OBJ_WHERE;
    return has_right(service, request, &body->file, &body->cap, reads ? CAP_READS : CAP_WRITES) &&
           (type != RPC_OBJ_COPY ||
            has_right(service, request, &body->from, &body->from_cap, CAP_READS));
}
