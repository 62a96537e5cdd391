/* SPDX-License-Identifier: MIT */
/* Goal: what users type is understood or refused as documented. Method: command lines through
 * command_run, option lists through mount_options_parse, and files through demo_dir and process. */
#include <errno.h>
#include <jansson.h>
#include <pthread.h>
#include <pwd.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "base/defs.h"
#include "base/mem.h"
#include "cmd/command.h"
#include "cmd/demo_dir.h"
#include "cmd/device_find.h"
#include "cmd/key_rights.h"
#include "cmd/format.h"
#include "cmd/fstab.h"
#include "cmd/mount_options.h"
#include "cmd/process.h"
#include "cmd/redact.h"
#include "cmd/report.h"
#include "cmd/service.h"
#include "cmd/session.h"
#include "cmd/site_token.h"
#include "cmd/status_internal.h"
#include "cmd/volume_setting.h"
#include "env/mount_table.h"
#include "env/small_file.h"
#include "session/text_file.h"

/* ---- command lines -------------------------------------------------------------------------- */

static struct command_line seen;
static uint64_t seen_size;

static int remember(const struct command_line *line)
{
    seen = *line;
    seen_size = 7;
    return command_size(line, "size", 1, 8 * TIB, &seen_size) ? EX_OK : EX_USAGE;
}

static const struct command_option test_options[] = {
    {"size", 's', "SIZE", "a size"}, {"flag", 'f', NULL, "a flag"}, {NULL, 0, NULL, NULL}};
static const struct command test_command = {.name = "test",
                                            .arguments = "A [B]",
                                            .summary = "Test",
                                            .options = test_options,
                                            .min_arguments = 1,
                                            .max_arguments = 2,
                                            .run = remember};

static int run_words(const char *words)
{
    static char text[256];
    static char *argv[16];
    int argc = 0;
    snprintf(text, sizeof text, "%s", words);
    for (char *word = strtok(text, " "); word; word = strtok(NULL, " "))
        argv[argc++] = word;
    argv[argc] = NULL;
    return command_run("claudefs", &test_command, argc, argv);
}

static void test_command_lines(void **state)
{
    (void)state;
    assert_int_equal(run_words("test a"), EX_OK);
    assert_int_equal(seen.count, 1);
    assert_false(command_flag(&seen, "flag"));
    assert_int_equal(seen_size, 7);
    assert_int_equal(run_words("test a --size 8G -f b"), EX_OK);
    assert_int_equal(seen.count, 2);
    assert_string_equal(seen.arguments[1], "b");
    assert_true(command_flag(&seen, "flag"));
    assert_int_equal(seen_size, 8 * GIB);
    assert_int_equal(run_words("test -s 512M a"), EX_OK);
    assert_int_equal(seen_size, 512 * MIB);
    assert_int_equal(run_words("test -s 4KiB a"), EX_OK);
    assert_int_equal(seen_size, 4096);
    static const char *const wrong[] = {"test",
                                        "test a b c",
                                        "test a --none",
                                        "test a --size",
                                        "test a --size x",
                                        "test a --size -1",
                                        "test a --size 9T",
                                        "test a --size 8Gx",
                                        "test a --size 99999999999999T"};
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_int_equal(run_words(wrong[i]), EX_USAGE);
}

/* ---- what a key allows ---------------------------------------------------------------------- */

static struct map_rights seen_rights;

static int remember_rights(const struct command_line *line)
{
    return key_rights_parse(line, &seen_rights);
}

static int parse_rights(const char *option, const char *value)
{
    static const struct command_option options[] = {KEY_RIGHTS_OPTIONS, {0}};
    const struct command command = {.name = "key", .options = options, .run = remember_rights};
    char program[] = "key", name[32], text[64];
    char *argv[] = {program, name, text, NULL};
    snprintf(name, sizeof name, "--%s", option);
    snprintf(text, sizeof text, "%s", value ? value : "");
    return command_run("test", &command, value ? 3 : 2, argv);
}

static void test_rights(void **state)
{
    static const struct {
        const char *option, *value, *text; /* NULL: refused */
    } cases[] = {
        {"read-only", NULL, "read-only"},
        {"squash", "root", "squash=root:65534:65534"},
        {"squash", "all:1000:100", "squash=all:1000:100"},
        {"squash", "all:1000", NULL},
        {"squash", "roots", NULL},
        {"squash", "all:-1:0", NULL},
        {"idmap", "0:100000:65536", "idmap=0:100000:65536"},
        {"idmap", "u:1000:5:1,g:100:7:2", "idmap=u:1000:5:1,g:100:7:2"},
        {"idmap", "1:2:3,1:9:1", NULL},
        {"idmap", "1:2", NULL},
        {"idmap", "1:2:0", NULL},
        {"idmap", "", NULL},
        {"idmap", "1:1:1,2:2:1,3:3:1,4:4:1,5:5:1,6:6:1,7:7:1,8:8:1,9:9:1", NULL},
        {"expires", "2100-01-31", "expires=2100-01-31T00:00:00Z"},
        {"expires", "2001-01-31", NULL},
        {"expires", "soon", NULL},
        {"expires", "0d", NULL},
    };
    char text[KEY_RIGHTS_TEXT];
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        int wanted = cases[i].text ? EX_OK : EX_USAGE;
        assert_int_equal(parse_rights(cases[i].option, cases[i].value), wanted);
        key_rights_print(&seen_rights, text);
        if (cases[i].text)
            assert_string_equal(text, cases[i].text);
    }
    assert_int_equal(parse_rights("expires", "30d"), EX_OK);
    uint64_t days = (seen_rights.ends_ns / NS_PER_S - (uint64_t)time(NULL) + 3600) / 86400;
    assert_int_equal(days, 30);
}

/* ---- mount options -------------------------------------------------------------------------- */

static void test_mount_options(void **state)
{
    struct mount_options options;
    const char *why = NULL;
    (void)state;
    assert_int_equal(mount_options_parse(NULL, &options, &why), 0);
    assert_int_equal(options.flags, MS_NOSUID | MS_NODEV);
    assert_false(options.hard || options.idmap);
    assert_int_equal(mount_options_parse("ro,hard,io_timeout=500ms,nofail,x-systemd.automount,"
                                         "comment=hello,coherence=lazy:5s",
                                         &options, &why),
                     0);
    assert_true(options.flags & MS_RDONLY && options.hard);
    assert_int_equal(options.io_timeout_ns, 500 * NS_PER_MS);
    assert_int_equal(options.believe_ns, 5 * NS_PER_S);
    assert_int_equal(mount_options_parse("coherence=weak", &options, &why), -EINVAL);
    /* what people write into /etc/fstab */
    assert_int_equal(mount_options_parse("defaults,auto,noauto,nofail,_netdev,async,relatime,"
                                         "nodiratime,lazytime,strictatime,X-mount.mkdir,user,rw",
                                         &options, &why),
                     0);
    assert_int_equal(options.flags, MS_NOSUID | MS_NODEV | MS_NOEXEC | MS_NODIRATIME | MS_RELATIME);
    assert_int_equal(mount_options_parse("user,exec,dev,suid,sync,noatime,ro,rw", &options, &why),
                     0);
    assert_int_equal(options.flags, MS_SYNCHRONOUS | MS_NOATIME);
    assert_int_equal(mount_options_parse("inode32", &options, &why), 0);
    assert_true(options.inode32);
    assert_int_equal(options.switched, 0);
    assert_int_equal(mount_options_parse("noreaddirplus,inc_epoch,large_requests,nofuse_uring,"
                                         "noparallel_writes,parallel_writes",
                                         &options, &why),
                     0);
    assert_int_equal(options.switched, fuse_feature_bit(FUSE_FEATURE_READDIRPLUS) |
                                           fuse_feature_bit(FUSE_FEATURE_EPOCH));
    assert_int_equal(mount_options_parse("fuse_uring=off", &options, &why), -EINVAL);
    assert_int_equal(mount_options_parse("sloppy,frobnicate,remount", &options, &why), 0);
    assert_true(options.remount);
    static const char *const wrong[] = {"log=here",    "rox",          "io_timeout",
                                        "io_timeout=", "io_timeout=0", "io_timeout=5x",
                                        "ro,,bad",     "channels=0",   "channels=99"};
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++) {
        why = NULL;
        assert_int_equal(mount_options_parse(wrong[i], &options, &why), -EINVAL);
        assert_non_null(why);
    }
}

/* ---- demo directory ------------------------------------------------------------------------- */

static void test_demo_dir(void **state)
{
    char dir[] = "/tmp/claudefs-cmd-test-XXXXXX";
    const char *why = NULL;
    struct demo back;
    (void)state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(demo_dir_load(dir, &back, &why), -ENOENT);
    struct demo demo = {.copies = 2, .size_bytes = 8 * GIB, .node_count = 2, .mount_made = true};
    snprintf(demo.dir, sizeof demo.dir, "%s", dir);
    snprintf(demo.mount, sizeof demo.mount, "/some where/mnt");
    for (uint32_t i = 0; i < 2; i++) {
        demo.nodes[i].id = i + 1;
        snprintf(demo.nodes[i].name, sizeof demo.nodes[i].name, "node%u", i + 1);
        snprintf(demo.nodes[i].addr, sizeof demo.nodes[i].addr, "127.0.0.1:2000%u", i);
    }
    assert_int_equal(uuid_parse("00112233-4455-6677-8899-aabbccddeeff", &demo.cluster), 0);
    assert_int_equal(demo_dir_save(&demo), 0);
    assert_int_equal(demo_dir_load(dir, &back, &why), 0);
    assert_memory_equal(&back, &demo, sizeof demo);
    assert_string_equal(demo_addresses(&back), "127.0.0.1:20000,127.0.0.1:20001");
    assert_ptr_equal(demo_find_node(&back, "node2"), &back.nodes[1]);
    assert_ptr_equal(demo_find_node(&back, "1"), &back.nodes[0]);
    assert_null(demo_find_node(&back, "3"));
    assert_null(demo_find_node(&back, "2x"));

    const char *file = demo_path(&demo, "cluster.json");
    FILE *out = fopen(file, "w");
    fprintf(out, "{\"schema\": 1}");
    fclose(out);
    assert_int_equal(demo_dir_load(dir, &back, &why), -EINVAL);
    assert_non_null(why);
    unlink(file);
    rmdir(dir);
}

/* Any user could make a directory in /tmp first. */
static void test_demo_dir_without_home(void **state)
{
    char path[DEMO_PATH_MAX];
    const struct passwd *user = getpwuid(geteuid());
    const char *home = report_text("%s", user ? user->pw_dir : "/nonexistent");
    (void)state;
    unsetenv("XDG_STATE_HOME");
    unsetenv("HOME");
    assert_int_equal(demo_dir_resolve(NULL, path), 0);
    assert_string_equal(path, report_text("%s/.claudefs/demo", home));
}

static void test_uuid(void **state)
{
    struct format_uuid uuid;
    char text[37];
    (void)state;
    assert_int_equal(uuid_parse("01234567-89ab-cdef-0123-456789abcdef", &uuid), 0);
    uuid_print(&uuid, text);
    assert_string_equal(text, "01234567-89ab-cdef-0123-456789abcdef");
    assert_int_equal(uuid_parse("01234567", &uuid), -EINVAL);
    assert_int_equal(uuid_parse("01234567-89ab-cdef-0123-456789abcdefff", &uuid), -EINVAL);
    assert_int_equal(uuid_parse("zz234567-89ab-cdef-0123-456789abcdef", &uuid), -EINVAL);
}

/* ---- processes ------------------------------------------------------------------------------ */

struct survivor {
    pthread_mutex_t held; /* by the first thread, until its end. ASan cannot join that thread. */
    int tell_fd;
};

static void *survive(void *arg)
{
    struct survivor *survivor = arg;
    if (pthread_mutex_lock(&survivor->held) == EOWNERDEAD)
        close(survivor->tell_fd);
    pause();
    return NULL;
}

/* A process is not gone while one of its threads may still hold a disk. */
static void check_last_thread(void)
{
    char path[] = "/tmp/claudefs-cmd-test-pid-XXXXXX", byte;
    struct process process;
    int fds[2];
    close(mkstemp(path));
    assert_int_equal(pipe(fds), 0);
    int pid = fork();
    if (pid == 0) {
        static struct survivor survivor;
        pthread_t second;
        pthread_mutexattr_t robust;
        pthread_mutexattr_init(&robust);
        pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST);
        pthread_mutex_init(&survivor.held, &robust);
        pthread_mutex_lock(&survivor.held);
        survivor.tell_fd = fds[1];
        if (pthread_create(&second, NULL, survive, &survivor) == 0)
            syscall(SYS_exit, 0); /* only this thread */
        _exit(1);
    }
    close(fds[1]);
    assert_int_equal(read(fds[0], &byte, 1), 0);
    assert_int_equal(process_write(path, pid), 0);
    process_read(path, &process);
    bool gone = process_wait_gone(&process, 100);
    kill(pid, SIGKILL);
    assert_false(gone);
    assert_true(process_wait_gone(&process, 30000));
    waitpid(pid, NULL, 0);
    close(fds[0]);
    unlink(path);
}

static void test_process(void **state)
{
    char path[] = "/tmp/claudefs-cmd-test-pid-XXXXXX";
    struct process process;
    (void)state;
    close(mkstemp(path));
    int pid = fork();
    if (pid == 0) {
        pause();
        _exit(0);
    }
    assert_int_equal(process_write(path, pid), 0);
    process_read(path, &process);
    assert_int_equal(process.pid, pid);
    assert_int_equal(process.state, PROCESS_RUNNING);
    assert_int_equal(process_signal(&process, SIGSTOP), 0);
    for (int i = 0; i < 1000 && process.state != PROCESS_STOPPED; i++) {
        process_sleep_ms(1);
        process_read(path, &process);
    }
    assert_int_equal(process.state, PROCESS_STOPPED);
    assert_int_equal(process_signal(&process, SIGKILL), 0);
    assert_true(process_wait_gone(&process, 5000)); /* a zombie counts as gone */
    assert_int_equal(process_signal(&process, SIGKILL), -ESRCH);
    waitpid(pid, NULL, 0);

    assert_int_equal(process_write(path, getpid()), 0);
    process_read(path, &process);
    assert_int_equal(process_signal(&process, 0), 0);
    struct process other = process; /* the same number, another process: never signalled */
    other.pid = getpid();
    other.start_ticks--;
    assert_int_equal(process_signal(&other, 0), -ESRCH);
    unlink(path);
    process_read(path, &process);
    assert_int_equal(process.state, PROCESS_GONE);
    check_last_thread();
}

static void test_texts(void **state)
{
    (void)state;
    assert_string_equal(report_bytes(0), "0 B");
    assert_string_equal(report_bytes(1536), "1.5 KiB");
    assert_string_equal(report_bytes(8 * GIB), "8.0 GiB");
    assert_string_equal(report_duration(300), "0.3 s");
    assert_string_equal(report_duration(252000), "4m12s");
    struct session_seeds seeds;
    const char *why = NULL;
    assert_int_equal(session_parse_seeds("127.0.0.1:1,[::1]:2", &seeds, &why), 0);
    assert_int_equal(seeds.count, 2);
    assert_int_equal(session_parse_seeds("localhost:7000,127.0.0.1:1", &seeds, &why), 0);
    assert_true(seeds.count >= 2); /* a name may have several */
    assert_int_equal(seeds.addrs[0].port, 7000);
    assert_int_equal(session_parse_seeds("claudefs:127.0.0.1:1,127.0.0.1:2", &seeds, &why), 0);
    assert_int_equal(seeds.count, 2);
    assert_int_equal(session_parse_seeds("localhost", &seeds, &why), -EINVAL);
    assert_int_equal(session_parse_seeds("localhost:", &seeds, &why), -EINVAL);
    assert_int_equal(session_parse_seeds("", &seeds, &why), -EINVAL);
    assert_int_equal(session_parse_seeds("127.0.0.1:1,", &seeds, &why), -EINVAL);
}

/* ---- settings of volumes -------------------------------------------------------------------- */

static bool parse_setting(const char *text, struct volume_setting *ret_setting)
{
    const struct map_header header = {.bucket_count = 1};
    const struct map_bucket bucket = {.place.name = "cold"};
    const struct map_view view = {.header = &header, .buckets = &bucket};
    return volume_setting_parse(&view, text, ret_setting);
}

static void test_volume_settings(void **state)
{
    static const struct {
        const char *text;
        enum map_volume_setting which;
        uint64_t value;
    } good[] = {
        {"redundancy=4+2", MAP_VOLUME_REDUNDANCY, 4 << 16 | 2},
        {"redundancy=32+1", MAP_VOLUME_REDUNDANCY, 32 << 16 | 1},
        {"redundancy=mirror:1", MAP_VOLUME_REDUNDANCY, 1 << 16},
        {"redundancy=mirror:3", MAP_VOLUME_REDUNDANCY, 1 << 16 | 2},
        {"redundancy=inherit", MAP_VOLUME_REDUNDANCY, 0},
        {"pack_after=10m", MAP_VOLUME_PACK_AFTER, 600},
        {"pack_after=never", MAP_VOLUME_PACK_AFTER, MAP_PACK_NEVER},
        {"pack_after=inherit", MAP_VOLUME_PACK_AFTER, 0},
        {"compress=off", MAP_VOLUME_SQUEEZE, MAP_SQUEEZE_OFF + 1},
        {"compress=zstd", MAP_VOLUME_SQUEEZE, MAP_SQUEEZE_ZSTD + 1},
        {"compress=inherit", MAP_VOLUME_SQUEEZE, 0},
        {"tier=cold", MAP_VOLUME_TIER, 1},
        {"tier=off", MAP_VOLUME_TIER, MAP_TIER_OFF},
        {"upload=now", MAP_VOLUME_UPLOAD, MAP_UPLOAD_NOW_S},
        {"upload=after:7d", MAP_VOLUME_UPLOAD, 7 * 86400},
        {"evict=space:80%", MAP_VOLUME_EVICT_SPACE, 80},
        {"evict=after:30d", MAP_VOLUME_EVICT_AFTER, 30 * 86400},
        {"evict=inherit", MAP_VOLUME_EVICT_SPACE, 0},
        {"trash=24h", MAP_VOLUME_TRASH, 86400},
        {"trash=off", MAP_VOLUME_TRASH, 0},
    };
    static const char *const bad[] = {"redundancy=4+5",
                                      "redundancy=4+0",
                                      "redundancy=1+1",
                                      "redundancy=33+1",
                                      "redundancy=mirror:0",
                                      "redundancy=mirror:6",
                                      "redundancy=mirror:",
                                      "redundancy=4+2x",
                                      "redundancy=4",
                                      "redundancy=+2",
                                      "redundancy=4294967300+2",
                                      "redundancy=",
                                      "redundancy",
                                      "pack_after=0s",
                                      "pack_after=off",
                                      "pack_after=9999999d",
                                      "compress=gzip",
                                      "compress=",
                                      "trash=never",
                                      "tier=warm",
                                      "upload=7d",

                                      "evict=space:0%",
                                      "evict=space:99%",

                                      "retain=2001-01-01",
                                      "retain=2099-02-30",
                                      "copies=3",
                                      "red=4+2",
                                      "=",
                                      ""};
    struct volume_setting setting;
    (void)state;
    for (uint32_t i = 0; i < ARRAY_COUNT(good); i++) {
        assert_true(parse_setting(good[i].text, &setting));
        assert_int_equal(setting.which, good[i].which);
        assert_int_equal(setting.value, good[i].value);
    }
    for (uint32_t i = 0; i < ARRAY_COUNT(bad); i++)
        assert_false(parse_setting(bad[i], &setting));
    assert_string_equal(volume_redundancy_text(4, 2), "4+2");
    assert_string_equal(volume_redundancy_text(1, 2), "3 copies");
    assert_string_equal(volume_redundancy_text(1, 0), "1 copy");
    assert_string_equal(volume_time_text(5400), "90m");
}

/* ---- devices -------------------------------------------------------------------------------- */

/* As in /sys/block. */
static void make_device(const char *sys, const char *name, const char *rows[3], bool hardware)
{
    static const char *const files[3] = {"size", "removable", "ro"};
    assert_int_equal(mkdir(report_text("%s/%s", sys, name), 0700), 0);
    assert_true(!hardware || mkdir(report_text("%s/%s/device", sys, name), 0700) == 0);
    for (int i = 0; i < 3; i++) {
        FILE *file = fopen(report_text("%s/%s/%s", sys, name, files[i]), "w");
        assert_non_null(file);
        assert_true(fprintf(file, "%s\n", rows[i]) > 0);
        assert_int_equal(fclose(file), 0);
    }
}

static void test_devices(void **state)
{
    char sys[] = "/tmp/claudefs-cmd-XXXXXX";
    struct device_row list[DEVICES_MAX];
    (void)state;
    assert_non_null(mkdtemp(sys));
    make_device(sys, "nvme0n1", (const char *[]){"2048", "0", "0"}, true);
    make_device(sys, "nvme1n1", (const char *[]){"4096", "0", "0"}, true);
    make_device(sys, "sda", (const char *[]){"9999", "1", "0"}, true);    /* a stick */
    make_device(sys, "sdb", (const char *[]){"9999", "0", "1"}, true);    /* read-only */
    make_device(sys, "loop0", (const char *[]){"9999", "0", "0"}, false); /* no hardware */
    assert_int_equal(device_list(sys, list), 2);
    assert_string_equal(list[0].name, "nvme1n1");
    assert_int_equal(list[0].size_bytes, 2 * MIB);
    assert_string_equal(list[1].name, "nvme0n1");
    assert_int_equal(device_list("/nowhere", list), 0);
    assert_int_equal(system(report_text("rm -r %s", sys)), 0);
}

static void test_lasting_names(void **state)
{
    char top[] = "/tmp/claudefs-cmd-XXXXXX";
    assert_non_null(mkdtemp(top));
    assert_int_equal(system(report_text("cd %s && mkdir by-id by-path && touch a b c && "
                                        "ln -s ../a by-id/serial && ln -s ../a by-path/slot1 && "
                                        "ln -s ../b by-path/slot2 && ln -s ../gone by-id/dangling",
                                        top)),
                     0);
    static const char *const rows[][2] = {
        {"a", "by-id/serial"}, {"b", "by-path/slot2"}, {"by-id/../c", "c"}};
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++)
        assert_string_equal(device_lasting_name(top, report_text("%s/%s", top, rows[i][0])),
                            report_text("%s/%s", top, rows[i][1]));
    assert_int_equal(system(report_text("rm -r %s", top)), 0);
}

/* The answers are those of systemd-escape --path. */
static void test_unit_names(void **state)
{
    assert_string_equal(service_escape("/var/lib/claudefs"), "var-lib-claudefs");
    assert_string_equal(service_escape("//srv//my-cfs 2/"), "srv-my\\x2dcfs\\x202");
    assert_string_equal(service_escape("/.a/.b/\xc3\xa4"), "\\x2ea-.b-\\xc3\\xa4");
    assert_string_equal(service_escape("/"), "-");
}

static void assert_file(const char *path, const char *wanted)
{
    char text[512] = "";
    FILE *file = fopen(path, "re");
    assert_non_null(file);
    assert_int_equal(fread(text, 1, sizeof text - 1, file), strlen(wanted));
    assert_int_equal(fclose(file), 0);
    assert_string_equal(text, wanted);
}

static void test_fstab(void **state)
{
    char top[] = "/tmp/claudefs-cmd-XXXXXX";
    const char *places[FSTAB_PLACES_MAX];
    const struct fstab_line line = {"h:1", "/a b", "ro"};
    assert_non_null(mkdtemp(top));
    const char *path = report_text("%s/fstab", top), *link = report_text("%s/link", top);
    assert_int_equal(fstab_put(path, &line, true), 1);
    assert_int_equal(access(path, F_OK), -1);
    assert_int_equal(text_file_write(path,
                                     "# x /a\\040b claudefs\nx /a\\040b/ fuse.claudefs\nx /a ext4\n"
                                     "y /a\\040b claudefs rw\nz /a\\040bc claudefs\nbroken",
                                     0644),
                     0);
    assert_int_equal(symlink("fstab", link), 0);
    assert_int_equal(fstab_put(link, &line, false), 1);
    assert_int_equal(fstab_put(path, &line, false), 0);
    assert_int_equal(fstab_put(path, &(struct fstab_line){"h:1", "/a", "ro"}, false), -EEXIST);
    assert_file(path, "# x /a\\040b claudefs\nh:1 /a\\040b claudefs ro 0 0\nx /a ext4\n"
                      "z /a\\040bc claudefs\nbroken");
    assert_int_equal(fstab_places(path, places), 2);
    assert_string_equal(places[0], "/a b");
    assert_int_equal(fstab_clear(path), 1);
    assert_file(path, "# x /a\\040b claudefs\nx /a ext4\nbroken");
    assert_int_equal(truncate(path, 4096), 0);
    assert_int_equal(fstab_put(path, &line, false),
                     -EINVAL); /* it would lose what follows a zero */
    assert_int_equal(system(report_text("rm -r %s", top)), 0);
}

static void test_default_memory(void **state)
{
    assert_int_equal(cluster_default_memory(1, 8 * GIB, 16 * GIB), 256 * MIB);
    assert_int_equal(cluster_default_memory(16, 64 * GIB, 2 * GIB), 512 * MIB); /* or none starts */
    assert_int_equal(cluster_default_memory(16, 4 * TIB, 256 * GIB), 16 * GIB);
    assert_int_equal(cluster_default_memory(16, 4 * TIB, 32 * GIB), 4 * GIB);
}

/* What the page shows to every user of the machine. */
static void test_nameless_status(void **state)
{
    const struct {
        struct wire_status_file files[STATUS_FILES_MAX];
        struct wire_status_tier tier;
    } tail = {{{"/secret"}}, {.failing = 1, .error = "secret"}};
    const struct status_target target = {.reply = {.file_count = 1, .packs_away = 1}};
    for (int nameless = 0; nameless <= 1; nameless++) {
        struct status_view *view = mem_zalloc(sizeof *view);
        struct reader reader;
        view->nameless = nameless;
        reader_init(&reader, &tail, sizeof tail);
        status_packs_add(view, &target, &reader);
        status_tier_add(view, &reader);
        status_packs_judge(view);
        assert_int_equal(view->health, STATUS_ERROR);
        assert_int_equal(view->packs.file_count, !nameless);
        assert_int_equal(strstr(view->reasons[0], "secret") == NULL, nameless);
        assert_int_equal(strstr(view->tier.error, "secret") == NULL, nameless);
        mem_free(view);
    }
}

static void test_redact(void **state)
{
    static const char *const pairs[][2] = {
        {"a -----BEGIN K-----\nxy\n-----END K----- b",
         "a *****************\n**\n-----END K----- b"},
        {"-----BEGIN K-----\nno end", "*****************\n******"},
        {"MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0w+/\nz",
         "******************************************\nz"},
        {"cfs1.0123456789abcdef0123456789abcdef.1", "cfs1.********************************.1"},
        {"https://anna:p@ss@host/a?sig=1 next", "https://*********@host/a?***** next"},
        {"aws_secret_access_key = ab/c+d\nx", "aws_secret_access_key = ******\nx"},
        {"{\"SessionToken\": \"abc\"}", "{\"SessionToken\": \"***\"}"},
        {"password=", "password="},
        {"the token is old", "the token is old"},
        {"ino=8000000000000001 file=/a/very/long/path/without/any/dot/or/dash",
         "ino=8000000000000001 file=/a/very/long/path/without/any/dot/or/dash"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(pairs); i++) {
        const size_t all = strlen(pairs[i][0]);
        for (size_t bytes = 1; bytes <= all; bytes++) { /* a sanitizer sees a look behind the end */
            char *text = malloc(bytes);
            assert_non_null(text);
            memcpy(text, pairs[i][0], bytes);
            redact(text, bytes);
            if (bytes == all)
                assert_memory_equal(text, pairs[i][1], all);
            free(text);
        }
    }
}

/* ---- two sites ------------------------------------------------------------------------------- */

static void test_site_token(void **state)
{
    const struct site_invitation made = {
        {{0xf0, 2}}, {3, UINT64_MAX}, {[KEY_PRINT_BYTES - 1] = 0xab}, 7, 0};
    struct site_invitation read;
    char token[SITE_TOKEN_MAX];
    const char *addresses;
    (void)state;
    site_token_print(&made, token);
    assert_int_equal(site_token_parse(report_text("%s@a:1,b:2", token), &read, &addresses), 0);
    assert_memory_equal(&read, &made, offsetof(struct site_invitation, after));
    assert_int_equal(read.after, made.after);
    assert_string_equal(addresses, "a:1,b:2");
    assert_int_equal(site_token_parse(report_text("%s@", token), &read, &addresses), -EINVAL);
    for (int i = 0; token[i]; i++) { /* one character is lost */
        const char *text = report_text("%.*s%s@a:1", i, token, token + i + 1);
        assert_int_equal(site_token_parse(text, &read, &addresses), -EINVAL);
    }
}

static void test_safe_texts(void **state)
{
    static const char *const pairs[][2] = {
        {"/a b/\303\244\342\202\254\360\237\230\200", "/a b/\303\244\342\202\254\360\237\230\200"},
        {"\033[2J\n\177\\", "\\x1b[2J\\x0a\\x7f\\x5c"},
        {"\302\233\233", "\\xc2\\x9b\\x9b"},          /* CSI, in UTF-8 and as a byte */
        {"\300\233\342\202", "\\xc0\\x9b\\xe2\\x82"}, /* ESC in two bytes; an end too early */
        {"\342\200\256", "\\xe2\\x80\\xae"},          /* from right to left */
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(pairs); i++)
        assert_string_equal(report_safe(pairs[i][0]), pairs[i][1]);
    char name[] = "a\\\033\n\303\244\302\233\303"; /* the last character is cut */
    report_tame(name);
    assert_string_equal(name, "a\\??\303\244???");
}

/* -1: null. */
static json_int_t lag_of(struct site_way out, struct site_way in)
{
    json_t *root =
        site_summary_json(&(struct site_summary){.line = SITE_LINE_UP, .out = out, .in = in});
    const json_t *lag = json_object_get(root, "lag_bytes");
    const json_int_t bytes = json_is_null(lag) ? -1 : json_integer_value(lag);
    json_decref(root);
    return bytes;
}

static void test_site_lag(void **state)
{
    const struct site_way none = {.known = true}, unknown = {0}, some = {.bytes = 7};
    (void)state;
    assert_int_equal(lag_of(none, none), 0);
    assert_int_equal(lag_of(none, unknown), -1);
    assert_int_equal(lag_of(unknown, none), -1);
    assert_int_equal(lag_of(some, some), 14);
}

/* The user has chosen a place and a source that look like other fields. */
static void test_mount_table(void **state)
{
    char text[] =
        "7 1 0:52 / /a\\040-\\040b\\134 rw shared:1 master:2 - fuse.x ,user_id=0 rw,user_id=5\n"
        "broken\n"
        "8 1 259:3 /sub /c rw - ext4  ro,xuser_id=1,user_ids=2\n";
    struct mount_table table = {.file = fmemopen(text, strlen(text), "r")};
    struct mount_row row;
    assert_true(mount_table_next(&table, &row));
    assert_string_equal(row.place, "/a - b\\");
    assert_string_equal(row.type, "fuse.x");
    assert_int_equal(mount_row_number(&row, "user_id"), 5);
    assert_true(mount_table_next(&table, &row));
    assert_true(row.id == 8 && row.major == 259 && row.minor == 3);
    assert_string_equal(row.root, "/sub");
    assert_string_equal(row.source, "");
    assert_true(mount_row_number(&row, "user_id") == -1);
    assert_false(mount_table_next(&table, &row));
    mount_table_close(&table);
}

static void test_small_file(void **state)
{
    const char *path = "/proc/self/status";
    char text[5];
    assert_int_equal(small_file_read(path, text, sizeof text), 4);
    assert_string_equal(text, "Name");
    assert_false(small_file_line("/proc/self/none", text, sizeof text));
    assert_int_equal(small_file_field(path, "PPid:", 10, 0), getppid());
    assert_int_equal(small_file_field(path, "id:", 10, 7), 7);
    assert_int_equal(small_file_number(path, 7), 7);
}

/* Only a further disk of node2 answers, and that has no vote. */
static void test_voters(void **state)
{
    struct status_view *view = mem_zalloc(sizeof *view);
    for (uint32_t id = 1; id <= 3; id++) {
        view->nodes[view->node_count++] =
            (struct status_node){.id = id, .voter = true, .answered = id <= 2};
        view->targets[view->target_count++] =
            (struct status_target){.host = id, .voter = true, .answered = id == 1};
    }
    view->targets[view->target_count++] = (struct status_target){.host = 2, .answered = true};
    status_leader_judge(view);
    assert_string_equal(view->codes[0], "no-majority");
    assert_int_equal(view->voters, 3);
    mem_free(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_default_memory), cmocka_unit_test(test_command_lines),
        cmocka_unit_test(test_mount_options),  cmocka_unit_test(test_demo_dir),
        cmocka_unit_test(test_uuid),           cmocka_unit_test(test_process),
        cmocka_unit_test(test_texts),          cmocka_unit_test(test_devices),
        cmocka_unit_test(test_rights),         cmocka_unit_test(test_volume_settings),
        cmocka_unit_test(test_lasting_names),  cmocka_unit_test(test_unit_names),
        cmocka_unit_test(test_fstab),          cmocka_unit_test(test_nameless_status),
        cmocka_unit_test(test_redact),         cmocka_unit_test(test_site_token),
        cmocka_unit_test(test_safe_texts),     cmocka_unit_test(test_site_lag),
        cmocka_unit_test(test_mount_table),    cmocka_unit_test(test_small_file),
        cmocka_unit_test(test_voters),         cmocka_unit_test(test_demo_dir_without_home),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
