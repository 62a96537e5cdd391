/* SPDX-License-Identifier: MIT */
/* Concurrent rounds: all workers at once, for a second.
 *
 *   worker:       moment++, an action on a register, moment++    -> event {begin, end, answer}
 *   afterwards:   for each register, is there an order of its events that explains all answers?
 *
 * Moments come from one counter in shared memory: if one action ended before another began, its
 * moments are smaller. Appends and lists have rules of their own (append.c, list.c). */
#include "concurrent.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <signal.h>
#include <unistd.h>

#include "../sim/linear.h"

enum {
    ROUND_MS = 1000,
    HANGS_MS = 60000,
    EVENTS_MAX = 20000, /* of a worker */
    STEPS_MAX = 10000000,
    SHOWN = 10, /* events before one that does not fit, and after */
};

struct event {
    uint64_t begin, end; /* moments */
    uint64_t at_ns;
    uint64_t value;
    int error; /* 0 or positive */
    uint8_t action;
    uint8_t kind;
    uint8_t index;
    uint8_t worker;
    uint8_t way; /* of the kind */
};

struct round {
    struct appends appends;
    uint32_t counts[WORKERS_MAX];
    struct event events[WORKERS_MAX][EVENTS_MAX];
};

static const char *const action_names[ACTIONS] = {"read", "set", "make", "remove"};

/* ---- workers ---- */

/* PLANT_STALE: what was read stays true for a second. */
static bool answer_stale(const struct event *event,
                         struct event old[REGISTER_KINDS][REGISTERS_EACH], uint64_t *value)
{
    struct event *last = &old[event->kind][event->index];
    if (event->action != ACTION_READ || last->at_ns + NS_PER_S < event->at_ns)
        return false;
    *value = last->value;
    return true;
}

static enum action draw_action(const struct register_kind *kind, struct random *random)
{
    static const enum action actions[] = {ACTION_READ, ACTION_READ, ACTION_READ,  ACTION_READ,
                                          ACTION_SET,  ACTION_MAKE, ACTION_REMOVE};
    enum action action;
    do
        action = actions[random_below(random, ARRAY_COUNT(actions))];
    while (!kind->act[action]);
    return action;
}

static bool expected(const struct event *event)
{
    return !event->error || (event->action == ACTION_MAKE && event->error == EEXIST) ||
           (event->action == ACTION_REMOVE && (event->error == ENOENT || event->error == ENODATA));
}

static void register_step(const struct twin *twin, struct round *round, struct event event,
                          struct place *place, struct random *random)
{
    static struct event old[REGISTER_KINDS][REGISTERS_EACH]; /* each worker is a process */
    const struct register_kind *kind = &register_kinds[event.kind];
    uint32_t number = round->counts[event.worker]++;
    event.action = (uint8_t)draw_action(kind, random);
    event.value = (uint64_t)(number + 1) * WORKERS_MAX + event.worker;
    event.way = place->turn % 2;
    event.at_ns = now_ns();
    event.begin = ++twin->shared->moment;
    if (twin->plant != PLANT_STALE || !answer_stale(&event, old, &event.value)) {
        event.error = -kind->act[event.action](place, &event.value);
        if (event.action == ACTION_READ)
            old[event.kind][event.index] = event;
    }
    event.end = ++twin->shared->moment;
    round->events[event.worker][number] = event;
    if (!expected(&event))
        difference(twin, "%s %s: %s", action_names[event.action], place->path,
                   strerrorname_np(event.error));
}

[[noreturn]] static void work(const struct twin *twin, struct round *round, uint32_t worker,
                              uint64_t seed)
{
    struct random random;
    struct place places[REGISTER_KINDS][REGISTERS_EACH];
    random_init(&random, hash_u64(seed) + worker);
    for (uint32_t kind = 0; kind < REGISTER_KINDS; kind++) {
        for (uint32_t i = 0; i < REGISTERS_EACH && has(twin, register_kinds[kind].feature); i++)
            place_open(twin, &places[kind][i], worker, kind, i);
    }
    uint64_t deadline = now_ns() + ROUND_MS * NS_PER_MS;
    for (uint32_t number = 0; now_ns() < deadline && round->counts[worker] < EVENTS_MAX; number++) {
        uint32_t kind = (uint32_t)random_below(&random, REGISTER_KINDS + 2);
        uint32_t index = (uint32_t)random_below(&random, REGISTERS_EACH);
        enum feature feature = kind < REGISTER_KINDS    ? register_kinds[kind].feature
                               : kind == REGISTER_KINDS ? FEATURE_APPEND
                                                        : FEATURE_LISTS;
        if (!has(twin, feature))
            continue;
        struct event event = {
            .kind = (uint8_t)kind, .index = (uint8_t)index, .worker = (uint8_t)worker};
        if (kind < REGISTER_KINDS)
            register_step(twin, round, event, &places[kind][index], &random);
        else if (feature == FEATURE_APPEND)
            append_step(twin, &round->appends, worker, &random);
        else
            list_step(twin, worker, &random, number);
        twin->shared->concurrent[kind]++;
    }
    fflush(stdout);
    _exit(0);
}

/* ---- judgement ---- */

static bool step(const void *context, void *state, const void *op)
{
    const struct event *event = op;
    uint64_t *value = state;
    switch ((enum action)event->action) {
    case ACTION_READ:
        return *value == event->value;
    case ACTION_SET:
        break;
    case ACTION_MAKE:
        if (event->error || *value)
            return event->error && *value;
        break;
    case ACTION_REMOVE:
        if (event->error || !*value)
            return event->error && !*value;
        *value = 0;
        return true;
    case ACTIONS:
        break;
    }
    *value = event->value;
    return true;
}

static void print_event(const struct twin *twin, const struct event *event, uint64_t first_ns,
                        bool stuck)
{
    printf("%s %8llu to %8llu  %9.6f s  worker %u on %s  %s %s %llu%s%s\n", stuck ? "->" : "  ",
           (unsigned long long)event->begin, (unsigned long long)event->end,
           (double)(event->at_ns - first_ns) / 1e9, event->worker,
           twin->mounts[mount_of(twin, event->worker)], action_names[event->action],
           register_kinds[event->kind].ways[event->way], (unsigned long long)event->value,
           event->error ? " " : "", event->error ? strerrorname_np(event->error) : "");
}

static int event_order(const void *a, const void *b)
{
    uint64_t x = ((const struct event *)a)->begin, y = ((const struct event *)b)->begin;
    return x < y ? -1 : x > y;
}

/* events: of one register, in order of begin; value: at the start. */
static void judge_register(const struct twin *twin, const struct event *events, uint32_t count,
                           uint64_t value)
{
    static const struct linear_model model = {.state_bytes = sizeof value, .step = step};
    struct linear_op *ops = calloc(count, sizeof *ops);
    for (uint32_t i = 0; i < count; i++)
        ops[i] = (struct linear_op){events[i].begin, events[i].end, &events[i],
                                    .looks = events[i].action == ACTION_READ};
    uint32_t stuck = 0;
    enum linear_result result = linear_check(&model, ops, count, &value, STEPS_MAX, &stuck);
    if (result == LINEAR_UNDECIDED)
        printf("%s%u: not judged, since too many operations overlap\n",
               register_kinds[events->kind].name, events->index);
    if (result == LINEAR_NO) {
        difference(twin, "%s%u: no order of these operations explains their answers",
                   register_kinds[events->kind].name, events->index);
        printf("   begin and end: moments; -> does not fit behind what comes before it\n");
        for (uint32_t i = stuck > SHOWN ? stuck - SHOWN : 0; i < MIN(count, stuck + SHOWN); i++)
            print_event(twin, &events[i], events->at_ns, i == stuck);
    }
    free(ops);
}

static void judge(const struct twin *twin, const struct round *round,
                  uint64_t values[REGISTER_KINDS][REGISTERS_EACH])
{
    struct event *events = calloc((size_t)twin->workers * EVENTS_MAX, sizeof *events);
    for (uint32_t at = 0; at < REGISTER_KINDS * REGISTERS_EACH; at++) {
        uint32_t kind = at / REGISTERS_EACH, index = at % REGISTERS_EACH, count = 0;
        for (uint32_t worker = 0; worker < twin->workers; worker++) {
            for (uint32_t i = 0; i < round->counts[worker]; i++) {
                const struct event *event = &round->events[worker][i];
                if (event->kind == kind && event->index == index)
                    events[count++] = *event;
            }
        }
        qsort(events, count, sizeof *events, event_order);
        if (count)
            judge_register(twin, events, count, values[kind][index]);
    }
    free(events);
    if (has(twin, FEATURE_APPEND))
        append_judge(twin, &round->appends);
}

/* ---- the round ---- */

/* Make all registers and give them a first value. */
static void prepare(const struct twin *twin, uint64_t values[REGISTER_KINDS][REGISTERS_EACH])
{
    list_make(twin);
    for (uint32_t at = 0; at < REGISTER_KINDS * REGISTERS_EACH; at++) {
        uint32_t kind = at / REGISTERS_EACH, index = at % REGISTERS_EACH;
        const struct register_kind *registers = &register_kinds[kind];
        struct place place;
        if (!has(twin, registers->feature))
            continue;
        place_open(twin, &place, 0, kind, index);
        values[kind][index] = 1;
        int result = registers->act[ACTION_SET]
                         ? registers->act[ACTION_SET](&place, &values[kind][index])
                         : registers->act[ACTION_READ](&place, &values[kind][index]);
        if (result < 0)
            difference(twin, "set %s: %s", place.path, strerrorname_np(-result));
        place_close(&place);
    }
}

void concurrent_round(struct twin *twin, uint64_t seed)
{
    uint64_t values[REGISTER_KINDS][REGISTERS_EACH] = {0};
    struct round *round = share(sizeof *round);
    pid_t pids[WORKERS_MAX];
    int ends[2]; /* the workers hold one end; nobody does when all have ended */
    directory_make(twin);
    prepare(twin, values);
    fflush(stdout);
    if (pipe(ends) < 0)
        difference(twin, "pipe: %s", strerrorname_np(errno));
    for (uint32_t worker = 0; worker < twin->workers; worker++) {
        pids[worker] = fork();
        if (pids[worker] == 0) {
            prctl(PR_SET_PDEATHSIG, SIGKILL);
            work(twin, round, worker, seed);
        }
    }
    close(ends[1]);
    if (!ready(ends[0], ROUND_MS + HANGS_MS))
        difference(twin, "a worker hangs for %d s", HANGS_MS / 1000);
    close(ends[0]);
    for (uint32_t worker = 0; worker < twin->workers; worker++) {
        kill(pids[worker], SIGKILL);
        waitpid(pids[worker], NULL, 0);
    }
    judge(twin, round, values);
    munmap(round, sizeof *round);
    directory_remove(twin);
}

uint64_t concurrent_counts(const struct twin *twin)
{
    uint64_t sum = 0;
    for (uint32_t kind = 0; kind < REGISTER_KINDS + 2; kind++) {
        uint64_t count = twin->shared->concurrent[kind];
        const char *name = kind < REGISTER_KINDS    ? register_kinds[kind].name
                           : kind == REGISTER_KINDS ? "appends"
                                                    : "lists";
        if (count)
            printf("%s %llu, ", name, (unsigned long long)count);
        sum += count;
    }
    return sum;
}
