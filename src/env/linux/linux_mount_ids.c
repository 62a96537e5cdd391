/* SPDX-License-Identifier: MIT */
/* listmount(2) and statmount(2). The headers of Debian 12 have neither. */
#include "env/mount_ids.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "env/small_file.h"

#define NAMESPACE_ID _IOR(0xb7, 5, uint64_t) /* NS_GET_MNTNS_ID */
#define ALL_MOUNTS   UINT64_MAX              /* LSMT_ROOT */

enum { CALL_STATMOUNT = 457, CALL_LISTMOUNT = 458 };
enum { WANT_DEVICE = 1, WANT_FLAGS = 2, WANT_USERS = 0x2000, WANT_GROUPS = 0x4000 };
enum { IS_IDMAPPED = 0x100000 };
enum { LIST_COUNT = 256, TEXT_BYTES = 2 * 340 * 33 + 8 };

struct question { /* mnt_id_req */
    uint32_t bytes;
    uint32_t zero;
    uint64_t mount;
    uint64_t param; /* what is wanted, or the mount after which a list goes on */
    uint64_t space;
};

struct lines {
    uint32_t count;
    uint32_t at; /* in text. Each line ends with a zero. */
};

struct answer { /* statmount */
    uint64_t unused0;
    uint64_t has;
    uint32_t major;
    uint32_t minor;
    uint64_t unused1[5];
    uint64_t flags;
    uint64_t unused2[10];
    struct lines users;
    struct lines groups;
    uint64_t unused3[43];
    char text[TEXT_BYTES];
};
static_assert(offsetof(struct answer, text) == 512, "as in linux/mount.h");

static void add_range(struct mount_ranges *to, const struct mount_range *range)
{
    for (uint32_t i = 0; i < to->count; i++) {
        if (memcmp(&to->ranges[i], range, sizeof *range) == 0)
            return;
    }
    if (to->count < MOUNT_RANGES_MAX)
        to->ranges[to->count++] = *range;
}

static void add_lines(struct mount_ranges *to, const struct answer *answer, struct lines lines)
{
    const char *line = answer->text + lines.at;
    for (uint32_t i = 0; i < lines.count; i++, line += strlen(line) + 1) {
        struct mount_range range;
        if (sscanf(line, "%u %u %u", &range.stored, &range.shown, &range.count) == 3)
            add_range(to, &range);
    }
}

/* False also if the mount has gone meanwhile. */
static bool ask(uint64_t space, uint64_t mount, uint64_t wanted, struct answer *ret_answer)
{
    const struct question question = {sizeof question, 0, mount, wanted, space};
    return syscall(CALL_STATMOUNT, &question, ret_answer, sizeof *ret_answer, 0) == 0;
}

static int add_mount(uint64_t space, uint64_t mount, uint32_t device, struct mount_ranges *users,
                     struct mount_ranges *groups)
{
    struct answer answer;
    if (!ask(space, mount, WANT_DEVICE | WANT_FLAGS, &answer) || answer.major != 0 ||
        answer.minor != device || !(answer.flags & IS_IDMAPPED) ||
        !ask(space, mount, WANT_USERS | WANT_GROUPS, &answer))
        return 0;
    if (!(answer.has & WANT_USERS))
        return -EOPNOTSUPP;
    add_lines(users, &answer, answer.users);
    add_lines(groups, &answer, answer.groups);
    return 0;
}

static int space_of(uint32_t thread, uint64_t *ret_space)
{
    char path[SMALL_FILE_THREAD_PATH];
    const int fd = open(small_file_of_thread(thread, "ns/mnt", path), O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == EACCES || errno == ENOENT ? -EOPNOTSUPP : -errno;
    const int result = ioctl(fd, NAMESPACE_ID, ret_space) < 0 ? -EOPNOTSUPP : 0;
    close(fd);
    return result;
}

int mount_ids_read(uint32_t thread, uint32_t device, struct mount_ranges *users,
                   struct mount_ranges *groups)
{
    struct question question = {.bytes = sizeof question, .mount = ALL_MOUNTS};
    uint64_t mounts[LIST_COUNT];
    int result = space_of(thread, &question.space);
    for (long count = LIST_COUNT; result == 0 && count == LIST_COUNT;) {
        count = syscall(CALL_LISTMOUNT, &question, mounts, LIST_COUNT, 0);
        if (count < 0 && errno == ENOENT && geteuid() == 0)
            return 0;  /* it may have no root, and must not make the caller believed */
        if (count < 0) /* Linux hides a namespace that this process may not see */
            return errno == ENOSYS || errno == EPERM || errno == ENOENT ? -EOPNOTSUPP : -errno;
        for (long i = 0; i < count && result == 0; i++) {
            question.param = mounts[i];
            result = add_mount(question.space, mounts[i], device, users, groups);
        }
    }
    return result;
}

uint64_t mount_unique_id(int fd)
{
    enum { WANT_UNIQUE_ID = 0x4000 }; /* STATX_MNT_ID_UNIQUE */
    struct statx status;
    uint64_t id = 0;
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, WANT_UNIQUE_ID, &status) == 0 &&
        (status.stx_mask & WANT_UNIQUE_ID))
        id = status.stx_mnt_id;
    return id;
}

bool mount_is_attached(uint64_t unique_id)
{
    struct answer answer;
    return unique_id != 0 && ask(0, unique_id, WANT_DEVICE, &answer);
}
