/* SPDX-License-Identifier: MIT */
/* claudefs import: a bucket as the source. A '/' in a key ends a directory's name.
 *
 * A store's times count in seconds, so two versions of an object may have the same size and time.
 * The fraction of the second in a copy's time is therefore a hash of the ETag (M3). Each GET names
 * that ETag, so no file is made of two versions. */
#include <stdio.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cmd/import_source.h"
#include "cmd/object_options.h"
#include "object/listing.h"

#define FIRST_ANSWER_NS (15 * NS_PER_S) /* a mistyped endpoint is reported soon */
#define OUTAGE_NS       (600 * NS_PER_S)

struct bucket {
    struct import_source base;
    struct object_client *client;
    const char *prefix; /* empty, or with a '/' at its end */
    uint64_t queue_ns;  /* how long our own limits may hold a request back */
    bool has_answered;
};

static struct bucket *bucket_of(struct import_source *source)
{
    return container_of(source, struct bucket, base);
}

static uint64_t deadline_ns(const struct bucket *bucket)
{
    return env_now_ns() + (bucket->has_answered ? OUTAGE_NS + bucket->queue_ns : FIRST_ANSWER_NS);
}

/* The store has listed this key, so it fits. */
static void key_of(const struct bucket *bucket, const struct import_item *item,
                   char key[OBJECT_KEY_MAX + 1])
{
    snprintf(key, OBJECT_KEY_MAX + 1, "%s%s%s", bucket->prefix, item->parent ? item->path + 1 : "",
             item->parent && item->name->is_dir ? "/" : "");
}

static int explain(struct bucket *bucket, struct import_item *item, int result)
{
    bucket->has_answered |= result >= 0;
    if (result >= 0)
        return result;
    if (result == -ENOENT || result == -ESTALE)
        return -ESTALE;
    item->why = report_text("%s", object_counters(bucket->client)->last_text);
    item->fix = object_options_fix(object_counters(bucket->client)->last_error);
    if (result != -EACCES && result != -EINVAL) { /* those may concern one object only */
        bucket->base.is_down = true;
        object_cancel(bucket->client);
    }
    return result;
}

static int bucket_open(struct import_source *source, struct import_item *item)
{
    const struct import_name *name = item->name;
    if (!name || name->is_dir) {
        item->attr = (struct wire_attr){.mode = S_IFDIR | 0777};
        return 0;
    }
    long fraction_ns = (long)(hash_bytes(name->etag, strlen(name->etag), 0) % NS_PER_S);
    item->attr = (struct wire_attr){
        .mode = S_IFREG | 0666,
        .size = name->size_bytes,
        .mtime = file_time_of((struct timespec){name->modified_s, fraction_ns}),
    };
    return 0;
}

static void add_name(struct import_names *names, struct object_entry *entry, size_t prefix_bytes)
{
    if (entry->key_bytes == prefix_bytes && entry->size_bytes == 0)
        return; /* many tools mark a directory by an empty object */
    if (entry->is_folder)
        entry->key[--entry->key_bytes] = '\0';
    struct import_name *name = import_names_add(names, entry->key + prefix_bytes);
    name->etag = mem_strdup(entry->etag);
    name->size_bytes = entry->size_bytes;
    name->modified_s = entry->modified_s;
    name->is_dir = entry->is_folder;
    name->has_nul = strlen(entry->key) != entry->key_bytes;
}

static may_yield int bucket_list(struct import_source *source, struct import_item *dir,
                                 struct import_names *names)
{
    struct bucket *bucket = bucket_of(source);
    struct object_page *page = mem_alloc(sizeof *page);
    char prefix[OBJECT_KEY_MAX + 1];
    int result;
    key_of(bucket, dir, prefix);
    page->token[0] = '\0';
    do {
        result =
            explain(bucket, dir, object_list(bucket->client, prefix, page, deadline_ns(bucket)));
        for (uint32_t i = 0; result == 0 && i < page->count; i++)
            add_name(names, &page->entries[i], strlen(prefix));
    } while (result == 0 && page->token[0]);
    mem_free(page);
    return result;
}

static may_yield int bucket_read(struct import_source *source, struct import_item *item,
                                 uint64_t offset, void *data, uint32_t bytes)
{
    struct bucket *bucket = bucket_of(source);
    struct object_entry entry = {0};
    key_of(bucket, item, entry.key);
    snprintf(entry.etag, sizeof entry.etag, "%s", item->name->etag);
    return explain(
        bucket, item,
        object_get_listed(bucket->client, &entry, offset, data, bytes, deadline_ns(bucket)));
}

static void bucket_free(struct import_source *source)
{
    object_close(bucket_of(source)->client);
    mem_free(bucket_of(source));
}

int import_bucket_new(struct file_job *job, const char *path, uint32_t jobs,
                      struct import_source **ret_source)
{
    const char *slash = strchrnul(path, '/');
    const char *prefix = slash[0] && slash[1] ? file_join(slash + 1, "") : "";
    if (strlen(prefix) > OBJECT_KEY_MAX)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "the prefix is too long",
                             .why = report_text("a key has at most %d bytes", OBJECT_KEY_MAX)});
    struct object_config config;
    int exit_code =
        object_options_read(job->line, report_text("%.*s", (int)(slash - path), path), &config);
    if (exit_code != EX_OK)
        return exit_code;
    struct bucket *bucket = mem_zalloc(sizeof *bucket);
    int opened = object_open(&config, &bucket->client);
    assert(opened == 0); /* the configuration is valid */
    bucket->prefix = prefix;
    if (config.limits.bytes_per_s)
        bucket->queue_ns = NS_PER_S * jobs * CLIENT_IO_MAX / config.limits.bytes_per_s;
    bucket->base = (struct import_source){
        .open = bucket_open, .list = bucket_list, .read = bucket_read, .free = bucket_free};
    job->cred.umask = umask(0); /* objects have no modes: they get those of new files */
    umask(job->cred.umask);
    *ret_source = &bucket->base;
    return EX_OK;
}
