/* SPDX-License-Identifier: MIT */
/* NLM version 4 (RFC 1813, appendix II) and NSM (The Open Group, XNFS, chapter 11). See onc.x. */

enum nlm_stat {
    NLM_GRANTED = 0, NLM_DENIED = 1, NLM_NO_LOCKS = 2, NLM_BLOCKED = 3, NLM_GRACE = 4,
    NLM_DEADLOCK = 5, NLM_READ_ONLY = 6, NLM_STALE = 7, NLM_TOO_BIG = 8, NLM_FAILED = 9
};

struct nlm_lock { struct slice caller; struct slice handle; struct slice owner; uint32_t pid; uint64_t offset; uint64_t bytes; };
struct nlm_test { struct slice cookie; bool exclusive; nlm_lock lock; };
struct nlm_cancel { struct slice cookie; bool blocks; bool exclusive; nlm_lock lock; };
struct nlm_set { nlm_cancel ask; bool reclaims; uint32_t state; };
struct nlm_unlock { struct slice cookie; nlm_lock lock; };
struct nlm_res { struct slice cookie; uint32_t status; };
/* It follows the result NLM_DENIED of a test. */
struct nlm_holder { bool exclusive; uint32_t pid; struct slice owner; uint64_t offset; uint64_t bytes; };
struct nlm_share {
    struct slice cookie; struct slice caller; struct slice handle; struct slice owner; uint32_t deny; uint32_t access; bool reclaims;
};

/* Of FREE_ALL and SM_NOTIFY. */
struct nsm_notice { struct slice name; uint32_t state; };
