/* SPDX-License-Identifier: MIT */
#include "cmd/dir_names.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "client/past.h"

enum { PAGE_BYTES = 64 << 10 };

void names_add(struct names *names, char *text, uint64_t ino, bool is_dir)
{
    if (names->count == names->room) {
        names->room = MAX(2 * names->room, 64u);
        names->all = mem_realloc(names->all, names->room * sizeof names->all[0]);
    }
    names->all[names->count++] = (struct name){text, ino, is_dir};
}

void names_fini(struct names *names)
{
    for (uint32_t i = 0; i < names->count; i++)
        mem_free(names->all[i].text);
    mem_free(names->all);
    *names = (struct names){0};
}

int names_by_text(const void *a, const void *b)
{
    return strcmp(((const struct name *)a)->text, ((const struct name *)b)->text);
}

int names_by_ino(const void *a, const void *b)
{
    const struct name *left = a, *right = b;
    if (left->ino != right->ino)
        return left->ino < right->ino ? -1 : 1;
    return strcmp(left->text, right->text);
}

void names_sort(struct names *names, int (*order)(const void *, const void *))
{
    if (names->count > 0)
        qsort(names->all, names->count, sizeof names->all[0], order);
}

int names_list(struct file_job *job, uint64_t dir, struct names *ret_names)
{
    struct client_readdir what = {.dir = dir, .bytes = PAGE_BYTES};
    struct client *client = job->client;
    struct client_dir_page page = {0};
    struct client_dirent entry;
    int result = 0;
    *ret_names = (struct names){0};
    while (result == 0 && !page.eof) {
        result = client_readdir(client, &job->cred, &what, &page);
        if (result < 0)
            break;
        while ((result = client_dir_next(&page, &entry)) == 1) {
            char *text = mem_alloc(entry.name.bytes + 1);
            memcpy(text, entry.name.data, entry.name.bytes);
            text[entry.name.bytes] = 0;
            names_add(ret_names, text, client_past_ino(client, entry.ino), S_ISDIR(entry.mode));
        }
        what.cookie = page.cookie;
        client_dir_page_fini(&page);
    }
    if (result < 0)
        names_fini(ret_names);
    names_sort(ret_names, names_by_text);
    return result;
}
