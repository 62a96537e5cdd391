/* SPDX-License-Identifier: MIT */
/* What a volume had before it was sent.
 *
 * Programs go on, and their changes get marks already. The seeding gives marks to all the rest: it
 * lists the directories of each group, and the names in each of them. So a rename hides nothing
 * from it. A file that is moved meanwhile has a mark for its name, and the other site asks for the
 * rest (SITE_WHOLE).
 *
 * A seeded mark has the stamp of the row. If the other site has a file of its own by that name, the
 * later one still wins. No turn is taken until the map says that all is seeded, so a seeding that
 * was cut short just begins again. */
#include "base/log.h"
#include "base/mem.h"
#include "map/admin.h"
#include "site/site_internal.h"

enum {
    PAGE_BYTES = 16 << 10,
    PAGE_ENTRIES = PAGE_BYTES / sizeof(struct wire_dirent),
    DIRS_WIDTH = 4
};

struct seeding {
    struct site *site;
    const uint64_t *dirs;
};

struct page {
    struct site *site;
    uint64_t dir;
    struct client_dirent entries[PAGE_ENTRIES];
};

static may_yield int seed_inode(struct site *site, uint64_t ino, const struct offer_link *link)
{
    struct step step;
    step_init(&step, &(struct offer){.head.ino = ino});
    step.head.fills = FEED_BIT(FEED_PARTS) - 1;
    if (link)
        step_note(&step, FEED_SEED, link, 0);
    int result = step_run(site, &step);
    return result == -ERR_CHANGED ? 0 : result; /* it has a mark for that */
}

static may_yield int seed_entry(void *context, uint32_t index)
{
    const struct page *page = context;
    const struct offer_link link = {.dir = page->dir, .name = page->entries[index].name};
    return seed_inode(page->site, page->entries[index].ino, &link);
}

static may_yield int seed_dir(void *context, uint32_t index)
{
    const struct seeding *seeding = context;
    struct client_readdir what = {.dir = seeding->dirs[index], .bytes = PAGE_BYTES};
    struct page *page = mem_alloc(sizeof *page);
    page->site = seeding->site;
    page->dir = what.dir;
    int result = seed_inode(page->site, what.dir, NULL);
    for (bool eof = false; result == 0 && !eof;) {
        struct client_dir_page names;
        uint32_t count = 0;
        result = client_readdir(page->site->client, &site_root, &what, &names);
        if (result < 0)
            break;
        while (count < PAGE_ENTRIES &&
               (result = client_dir_next(&names, &page->entries[count])) == 1)
            count++;
        what.cookie = count == PAGE_ENTRIES ? page->entries[count - 1].cookie : names.cookie;
        eof = names.eof && count < PAGE_ENTRIES;
        if (result >= 0)
            result = gather_each(count, (struct gather_width){"site-seed", SITE_WIDTH}, seed_entry,
                                 page);
        client_dir_page_fini(&names);
    }
    mem_free(page);
    return result == -ESTALE || result == -ENOENT ? 0 : result;
}

static may_yield int seed_group(struct site *site, uint32_t group)
{
    struct client_feed_call call = {.type = RPC_FEED_LIST, .group = group, .req.mode = 1};
    int result;
    do {
        result = client_feed_call(site->client, &call);
        struct seeding seeding = {site, (const uint64_t *)(const void *)call.tail};
        if (result == 0)
            result =
                gather_each(call.rep.tail_bytes / sizeof(uint64_t),
                            (struct gather_width){"site-seed", DIRS_WIDTH}, seed_dir, &seeding);
        mem_free(call.tail);
        call.req.offset = call.rep.cookie;
    } while (result == 0 && !call.rep.eof);
    return result;
}

static uint64_t cold_starts(const struct map_view *view)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < view->header->meta_groups; i++)
        count += view->groups[i].cold_starts;
    return count;
}

/* The first claim sees to it that all groups mark by this map. The second one flushes. */
static may_yield int seed(struct site *site, const struct map_view *view)
{
    int result = site_claim(site, site->term);
    for (uint32_t i = 0; i < view->header->meta_groups && result == 0; i++)
        result = seed_group(site, view->groups[i].id);
    if (result == 0)
        result = site_claim(site, site->term);
    if (result == 0 && cold_starts(site_view(site)) != cold_starts(view))
        return -EIO; /* marks may be lost */
    for (uint32_t i = 0; i < view->header->volume_count && result == 0; i++) {
        const struct map_volume *volume = &view->volumes[i];
        if (volume->unseeded && map_view_sends(view, volume->id))
            result = map_client_set_volume(client_map(site->client), volume->id, MAP_VOLUME_SEEDED,
                                           volume->unseeded, env_now_ns() + SITE_ADMIN_NS);
        result = result == -ENOENT ? 0 : result;
    }
    return result;
}

static may_yield void seed_fiber(void *arg)
{
    struct site *site = arg;
    site_await_client(site);
    struct map_view *view = map_view_get(map_client_view(client_map(site->client)));
    const uint64_t began_ns = env_now_ns();
    int result = seed(site, view);
    map_view_put(view);
    log_info("site-seeded", "seconds=%llu result=%s",
             (unsigned long long)((env_now_ns() - began_ns) / NS_PER_S),
             result < 0 ? error_name(result) : "done");
    site->seeds = false;
    waitq_wake_all(&site->news);
}

void seed_start(struct site *site)
{
    if (site->seeds)
        return;
    site->seeds = true;
    fiber_spawn("site-seed", seed_fiber, site);
}
