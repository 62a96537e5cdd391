/* SPDX-License-Identifier: MIT */
#include "session/demo_dir.h"

#include <errno.h>
#include <jansson.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/hex.h"
#include "base/mem.h"
#include "session/text.h"
#include "session/text_file.h"

enum { DEMO_SCHEMA = 1 };

void uuid_print(const struct format_uuid *uuid, char text[37])
{
    const uint8_t *b = uuid->bytes;
    snprintf(text, 37, "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", b[0],
             b[1], b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11], b[12], b[13],
             b[14], b[15]);
}

int uuid_parse(const char *text, struct format_uuid *ret_uuid)
{
    struct format_uuid uuid;
    for (size_t i = 0; i < sizeof uuid.bytes; i++) {
        if (*text == '-')
            text++;
        if (!hex_parse(text, 1, &uuid.bytes[i]))
            return -EINVAL;
        text += 2;
    }
    if (*text != '\0')
        return -EINVAL;
    *ret_uuid = uuid;
    return 0;
}

static int copy_path(char path[DEMO_PATH_MAX], const char *text)
{
    return snprintf(path, DEMO_PATH_MAX, "%s", text) < DEMO_PATH_MAX ? 0 : -ENAMETOOLONG;
}

/* Never a place such as /tmp, where another user could have put a demo of his. */
static const char *home_dir(void)
{
    char room[4096];
    struct passwd user, *found = NULL;
    const char *home = secure_getenv("HOME");
    if (home)
        return home;
    (void)getpwuid_r(geteuid(), &user, room, sizeof room, &found); /* found says it */
    return found ? text_format("%s", found->pw_dir) : "/nonexistent";
}

int demo_dir_resolve(const char *dir, char path[DEMO_PATH_MAX])
{
    const char *state = secure_getenv("XDG_STATE_HOME");
    if (dir && dir[0] == '/')
        return copy_path(path, dir);
    if (dir) {
        char here[PATH_MAX];
        if (!getcwd(here, sizeof here))
            return -errno;
        return copy_path(path, text_format("%s/%s", here, dir));
    }
    if (state && state[0] == '/')
        return copy_path(path, text_format("%s/claudefs/demo", state));
    return copy_path(path, text_format("%s/.claudefs/demo", home_dir()));
}

const char *demo_path(const struct demo *demo, const char *name)
{
    return text_format("%s/%s", demo->dir, name);
}

const char *demo_node_path(const struct demo *demo, uint32_t node, const char *name)
{
    return text_format("%s/node%u%s%s", demo->dir, node, name[0] ? "/" : "", name);
}

const char *demo_addresses(const struct demo *demo)
{
    const char *list = "";
    for (uint32_t i = 0; i < demo->node_count; i++)
        list = text_format("%s%s%s", list, i > 0 ? "," : "", demo->nodes[i].addr);
    return list;
}

const struct demo_node *demo_find_node(const struct demo *demo, const char *text)
{
    if (strncmp(text, "node", 4) == 0)
        text += 4;
    char *end;
    unsigned long id = strtoul(text, &end, 10);
    for (uint32_t i = 0; i < demo->node_count; i++) {
        if (end != text && *end == '\0' && demo->nodes[i].id == id)
            return &demo->nodes[i];
    }
    return NULL;
}

static const char *parse(json_t *root, struct demo *demo)
{
    const char *cluster;
    const char *mount;
    int schema;
    int copies;
    int reactors = 1;
    int mount_made = 0;
    json_int_t size_bytes;
    json_int_t memory_bytes = DEMO_MEMORY_DEFAULT;
    json_t *nodes;
    json_error_t error;
    if (json_unpack_ex(root, &error, 0, "{s:i, s:s, s:i, s?i, s:I, s?I, s:s, s?b, s:o}", "schema",
                       &schema, "cluster", &cluster, "copies", &copies, "reactors", &reactors,
                       "size_bytes", &size_bytes, "memory_bytes", &memory_bytes, "mount", &mount,
                       "mount_made", &mount_made, "nodes", &nodes) < 0)
        return text_format("%s", error.text);
    if (schema != DEMO_SCHEMA)
        return text_format("it was made by another version (schema %d)", schema);
    if (uuid_parse(cluster, &demo->cluster) < 0)
        return "the cluster id is malformed";
    if (!json_is_array(nodes) || json_array_size(nodes) < 1 ||
        json_array_size(nodes) > DEMO_NODES_MAX)
        return "the number of servers is impossible";
    demo->copies = (uint32_t)copies;
    demo->reactors = (uint32_t)reactors;
    demo->size_bytes = (uint64_t)size_bytes;
    demo->memory_bytes = (uint64_t)memory_bytes;
    demo->mount_made = mount_made != 0;
    if (copy_path(demo->mount, mount) < 0)
        return "the mount path is too long";
    size_t index;
    json_t *value;
    json_array_foreach(nodes, index, value)
    {
        struct demo_node *node = &demo->nodes[index];
        const char *name;
        const char *addr;
        int id;
        if (json_unpack_ex(value, &error, 0, "{s:i, s:s, s:s}", "id", &id, "name", &name, "addr",
                           &addr) < 0)
            return text_format("%s", error.text);
        node->id = (uint32_t)id;
        snprintf(node->name, sizeof node->name, "%s", name);
        snprintf(node->addr, sizeof node->addr, "%s", addr);
    }
    demo->node_count = (uint32_t)json_array_size(nodes);
    return NULL;
}

int demo_dir_load(const char *path, struct demo *ret_demo, const char **ret_why)
{
    struct demo demo = {0};
    int result = copy_path(demo.dir, path);
    if (result < 0)
        return result;
    const char *file = demo_path(&demo, "cluster.json");
    if (access(file, F_OK) < 0)
        return -errno;
    json_error_t error;
    json_t *root = json_load_file(file, 0, &error);
    if (!root) {
        *ret_why = text_format("line %d: %s", error.line, error.text);
        return -EINVAL;
    }
    const char *why = parse(root, &demo);
    json_decref(root);
    if (why) {
        *ret_why = why;
        return -EINVAL;
    }
    *ret_demo = demo;
    return 0;
}

int demo_dir_save(const struct demo *demo)
{
    char cluster[37];
    uuid_print(&demo->cluster, cluster);
    json_t *nodes = json_array();
    for (uint32_t i = 0; i < demo->node_count; i++) {
        const struct demo_node *node = &demo->nodes[i];
        json_array_append_new(nodes, json_pack("{s:i, s:s, s:s}", "id", (int)node->id, "name",
                                               node->name, "addr", node->addr));
    }
    json_t *root = json_pack("{s:i, s:s, s:i, s:i, s:I, s:I, s:s, s:b, s:o}", "schema", DEMO_SCHEMA,
                             "cluster", cluster, "copies", (int)demo->copies, "reactors",
                             (int)demo->reactors, "size_bytes", (json_int_t)demo->size_bytes,
                             "memory_bytes", (json_int_t)demo->memory_bytes, "mount", demo->mount,
                             "mount_made", (int)demo->mount_made, "nodes", nodes);
    assert(root);
    const size_t bytes = json_dumpb(root, NULL, 0, JSON_INDENT(2));
    char *text = mem_zalloc(bytes + 1);
    int result = -EIO;
    if (json_dumpb(root, text, bytes, JSON_INDENT(2)) > 0)
        result = text_file_write(demo_path(demo, "cluster.json"), text, 0644);
    mem_free(text);
    json_decref(root);
    return result;
}
