/* SPDX-License-Identifier: MIT */
#ifndef CFS_TEST_FUZZ_REPLY_H
#define CFS_TEST_FUZZ_REPLY_H

#include "stage.h"

enum cast {
    CAST_SPEAKER,   /* lies replace any message to the speaker */
    CAST_ONE_NODE,  /* they replace subjects, whoever hears them */
    CAST_TWO_NODES, /* the same in a cluster of two */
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

#endif
