/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_REPLY_H
#define CFS_TEST_FUZZ_REPLY_H

#include "stage.h"

enum cast {
    CAST_SPEAKER,     /* lies replace any message to the speaker */
    CAST_ONE_NODE,    /* they replace subjects, whoever hears them */
    CAST_TWO_NODES,   /* the same in a cluster of two */
    CAST_THREE_NODES, /* and of three, with two copies */
};

/* What happens while the target reply lies. */
struct scene {
    const char *name;
    void (*speak)(void); /* both as in struct stage */
    void (*direct)(void);
    uint8_t subjects[16]; /* the types in its seed; the first scene's has all others, too */
    enum cast cast;
};

/* Inputs name rows by number, so new rows go to the end. */
extern const struct scene reply_scenes[];
extern const uint8_t reply_scene_count;
/* Has the answer of this type no decoder, or is that in another target? */
bool reply_needs_no_scene(uint32_t type);

/* For direct: run a command. arguments: up to three words. What it prints is seen only with
 * CFS_LOG. */
struct command_line;
void scene_command(int (*run)(const struct command_line *line), const char *arguments, bool json);

/* reply_chores.c. The first two are for speak, the others for direct. */
may_yield void scene_orders(void);
may_yield void scene_rare_calls(void);
void scene_packs(void);
void scene_dedup(void);
void scene_tier(void);
void scene_repair(void);
void scene_trees(void);

#endif
