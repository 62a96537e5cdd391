/* SPDX-License-Identifier: MIT */
/* An example for sched_ext: a program and the process of its mount take turns on one core.
 *
 * A program that asks a mount sleeps until it has the answer. Linux wakes the mount's process on
 * another core, because this one is still busy, and later wakes the program in the same way. Here
 * both are woken on the core of the one that wakes them. All else is left to the default of
 * sched_ext, which is first come, first served. README.md says how to load it. */
#include <linux/bpf.h>
#include <stdbool.h>

#include <bpf/bpf_helpers.h>

#define DSQ_LOCAL (1ULL << 63 | 2) /* SCX_DSQ_LOCAL */
#define ENQ_HEAD  (1ULL << 16)     /* SCX_ENQ_HEAD */
#define SLICE_NS  1000000ULL

/* Of the kernel's structs, only what is used. The loader finds the fields by their names. */
struct task_struct {
    int pid;
    char comm[16];
} __attribute__((preserve_access_index));

struct sched_ext_ops {
    int (*select_cpu)(struct task_struct *task, int last_core, __u64 flags);
    char name[128];
};

int scx_bpf_select_cpu_dfl(struct task_struct *task, int last_core, __u64 flags,
                           bool *ret_idle) __ksym;
void scx_bpf_dsq_insert(struct task_struct *task, __u64 queue, __u64 slice_ns, __u64 flags) __ksym;

static bool is_mount(const struct task_struct *task)
{
    static const char name[] = "claudefs";
    for (unsigned i = 0; i < sizeof name; i++) {
        if (task->comm[i] != name[i])
            return false;
    }
    return true;
}

SEC("struct_ops/select_cpu")
int handover_select(__u64 *arguments)
{
    struct task_struct *task = (struct task_struct *)arguments[0];
    const struct task_struct *waker = bpf_get_current_task_btf();
    bool idle = false;
    if (waker->pid != 0 && (is_mount(task) || is_mount(waker))) {
        scx_bpf_dsq_insert(task, DSQ_LOCAL, SLICE_NS, ENQ_HEAD);
        return (int)bpf_get_smp_processor_id(); /* if it may not run here, Linux picks another */
    }
    const int core = scx_bpf_select_cpu_dfl(task, (int)arguments[1], arguments[2], &idle);
    if (idle)
        scx_bpf_dsq_insert(task, DSQ_LOCAL, SLICE_NS, 0);
    return core;
}

SEC(".struct_ops")
struct sched_ext_ops handover = {.select_cpu = (void *)handover_select, .name = "handover"};

char handover_license[] SEC("license") = "Dual MIT/GPL";
