/* SPDX-License-Identifier: MIT */
/* Packs in the status: what they take, whether parts of them are missing, and which files cannot be
 * read until more nodes are back. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "cmd/report.h"
#include "cmd/status_internal.h"

enum { NAMES_TOLD = 2 };

static void add_file(struct status_packs *packs, const char *name)
{
    for (uint32_t i = 0; i < packs->file_count; i++) {
        if (strcmp(packs->files[i], name) == 0)
            return;
    }
    if (packs->file_count < ARRAY_COUNT(packs->files))
        packs->files[packs->file_count++] = report_text("%s", name);
}

void status_packs_add(struct status_view *view, const struct status_target *target,
                      struct reader *tail)
{
    const struct wire_status_rep *reply = &target->reply;
    struct status_packs *packs = &view->packs;
    packs->packs += reply->packs;
    packs->packed_bytes += reply->packed_bytes;
    packs->cell_bytes += reply->cell_bytes;
    packs->equal_bytes += reply->far_bytes;
    packs->missing += reply->cells_missing;
    packs->uncounted += reply->packs_uncounted;
    packs->homeless += reply->cells_homeless;
    packs->hosts_needed = MAX(packs->hosts_needed, reply->hosts_needed);
    packs->away += reply->packs_away;
    packs->away_bytes += reply->away_bytes;
    for (uint32_t i = 0; i < STATUS_FILES_MAX; i++) {
        struct wire_status_file file;
        reader_copy(tail, &file, sizeof file);
        file.name[sizeof file.name - 1] = '\0';
        report_tame(file.name);
        if (reader_ok(tail) && i < reply->file_count && !view->nameless)
            add_file(packs, file.name);
    }
}

static const char *homeless_text(const struct status_view *view)
{
    const struct status_packs *packs = &view->packs;
    const struct status_node *draining = NULL;
    uint32_t up = 0;
    for (uint32_t i = 0; i < view->node_count; i++) {
        up += view->nodes[i].answered && !view->nodes[i].leaving;
        draining = strcmp(view->nodes[i].state, "drains") == 0 ? &view->nodes[i] : draining;
    }
    const uint32_t lacking = MAX(packs->hosts_needed, up + 1) - up;
    if (draining && packs->missing == 0)
        return report_text("a drain waits: packed files need %u servers, and %u would be left. "
                           "Add %u, or run claudefs node drain %u --undo",
                           packs->hosts_needed, up, lacking, draining->id);
    return report_text(
        "%llu parts of packed files are missing, with no server to make them on: %u are "
        "needed, %u are up. Start or add %u, or remove lost ones and set less "
        "redundancy",
        (unsigned long long)packs->homeless, packs->hosts_needed, up, lacking);
}

void status_packs_judge(struct status_view *view)
{
    const struct status_packs *packs = &view->packs;
    const char *files = "";
    for (uint32_t i = 0; i < MIN(packs->file_count, (uint32_t)NAMES_TOLD); i++)
        files = report_text("%s%s%s", files, i ? ", " : ": ", packs->files[i]);
    if (packs->file_count > NAMES_TOLD)
        files = report_text("%s and others", files);
    if (packs->away)
        status_add_reason(
            view, STATUS_ERROR, "packs-unavailable",
            report_text("%s of packed files cannot be read until more servers are back%s",
                        report_bytes(packs->away_bytes), files));
    if (packs->missing > packs->homeless)
        status_add_reason(
            view, STATUS_WARN, "packs-degraded",
            report_text("%llu parts of packed files are missing: they are made anew if "
                        "their servers stay away",
                        (unsigned long long)(packs->missing - packs->homeless)));
    if (packs->homeless)
        status_add_reason(view, STATUS_WARN, "packs-homeless", homeless_text(view));
}

/* ---- jobs ------------------------------------------------------------------------------------ */

struct pack_job {
    const char *kind;
    const char *text;
    uint64_t left;
    uint64_t rate;
};

/* Those of a target. */
static void jobs_of(const struct wire_status_rep *reply, struct pack_job jobs[2])
{
    jobs[0] = (struct pack_job){"pack", "packing", reply->pack_left_bytes, reply->pack_rate};
    jobs[1] = (struct pack_job){"rebuild", "parts of packed files made anew",
                                reply->mend_left_bytes, reply->mend_rate};
}

void status_packs_print_jobs(const struct status_view *view, bool *any)
{
    struct pack_job sums[2] = {0}, jobs[2];
    for (uint32_t i = 0; i < view->target_count; i++) {
        jobs_of(&view->targets[i].reply, jobs);
        for (uint32_t k = 0; k < 2; k++) {
            jobs[k].left += sums[k].left;
            jobs[k].rate += sums[k].rate;
            sums[k] = jobs[k];
        }
    }
    for (uint32_t k = 0; k < 2; k++) {
        const struct pack_job *job = &sums[k];
        if (job->left == 0)
            continue;
        printf("%s%s   %s left   %s/s", status_job_head(any), job->text, report_bytes(job->left),
               report_bytes(job->rate));
        if (job->rate > 0)
            printf("   eta %s", report_duration(job->left * 1000 / job->rate));
        printf("\n");
    }
}

void status_packs_json_jobs(const struct status_view *view, json_t *list)
{
    struct pack_job jobs[2];
    for (uint32_t i = 0; i < view->target_count; i++) {
        jobs_of(&view->targets[i].reply, jobs);
        for (uint32_t k = 0; k < 2; k++) {
            const json_int_t left = (json_int_t)jobs[k].left, rate = (json_int_t)jobs[k].rate;
            if (left == 0)
                continue;
            json_array_append_new(
                list, json_pack("{s:s, s:i, s:I, s:I, s:o}", "kind", jobs[k].kind, "target",
                                (int)view->targets[i].id, "left_bytes", left, "rate_bytes_per_s",
                                rate, "eta_s", rate > 0 ? json_integer(left / rate) : json_null()));
        }
    }
}

void status_packs_left(const struct session_seeds *seeds, uint32_t host, uint32_t device,
                       uint64_t version, struct status_left *ret_left)
{
    struct status_view *view = mem_alloc(sizeof *view);
    status_gather(seeds, NULL, view);
    *ret_left = (struct status_left){.away_bytes = view->packs.away_bytes,
                                     .cells = !view->has_map}; /* nobody could be asked */
    for (uint32_t i = 0; i < view->target_count; i++) {
        const struct status_target *target = &view->targets[i];
        if (target->host != host || (device != 0 && target->id != device))
            continue;
        if (!target->answered) {
            ret_left->silent = true;
            ret_left->cells += target->up; /* it will answer */
            continue;
        }
        ret_left->cells += target->reply.cells_left;
        ret_left->told |= target->reply.cells_left > 0;
        ret_left->cells += target->reply.map_version < version; /* it may not know yet */
    }
    ret_left->maybe = ret_left->silent ? view->packs.missing + view->packs.uncounted : 0;
    ret_left->late = ret_left->silent && view->packs.packs > 0;
    mem_free(view);
}
