/* SPDX-License-Identifier: MIT */
/* One S3 client on a real reactor, for tests in Python (test/system/s3_client.py).
 *
 * It reads one order at a time from standard input:   VERB TIMEOUT_MS OFFSET BYTES KEY
 * and answers with one line:                          RESULT SECONDS CPU_SECONDS LAST_ERROR
 * Bodies lie in a file that both programs map. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "cmd/object_options.h"
#include "cmd/session.h"
#include "env/linux.h"

struct driver {
    struct object_config config;
    struct object_client *client;
    struct timer cancel;
    void *body;
    struct object_body hashed;
};

static void cancel(struct timer *timer)
{
    object_cancel(container_of(timer, struct driver, cancel)->client);
}

static may_yield int64_t obey(struct driver *driver, const char *line)
{
    char verb[8];
    uint64_t timeout_ms, offset, size = 0;
    uint32_t bytes;
    int key_at;
    if (sscanf(line, "%7s %" SCNu64 " %" SCNu64 " %u%n", verb, &timeout_ms, &offset, &bytes,
               &key_at) != 4)
        WRONG("the test sent a malformed order");
    const char *key = line + key_at + 1;
    uint64_t deadline_ns = env_now_ns() + timeout_ms * NS_PER_MS;
    if (strcmp(verb, "put") == 0)
        return object_put(driver->client, key, driver->body, bytes, deadline_ns);
    if (strcmp(verb, "hash") == 0) {
        driver->hashed = (struct object_body){.data = driver->body};
        object_body_grow(&driver->hashed, bytes);
        return 0;
    }
    if (strcmp(verb, "send") == 0) /* what was hashed */
        return object_put_watched(driver->client, key, &driver->hashed, deadline_ns,
                                  &(bool){false});
    if (strcmp(verb, "get") == 0)
        return object_get(driver->client, key, offset, driver->body, bytes, deadline_ns);
    if (strcmp(verb, "delete") == 0)
        return object_delete(driver->client, key, deadline_ns);
    if (strcmp(verb, "cancel") == 0) {
        timer_arm(&driver->cancel, deadline_ns);
        return 0;
    }
    assert(strcmp(verb, "probe") == 0);
    int result = object_probe(driver->client, key, deadline_ns, &size);
    return result < 0 ? result : (int64_t)size;
}

static may_yield int serve(void *context)
{
    struct driver *driver = context;
    char line[2 * OBJECT_KEY_MAX];
    int opened = object_open(&driver->config, &driver->client);
    assert(opened == 0);
    timer_init(&driver->cancel, cancel);
    /* An order is one write to a pipe, so it arrives whole. */
    for (int64_t got; (got = linux_fd_read(STDIN_FILENO, line, sizeof line - 1)) > 0;) {
        line[got] = '\0';
        uint64_t begin_ns = env_now_ns();
        clock_t begin_cpu = clock();
        int64_t result = obey(driver, line);
        if (result < 0)
            printf("%s", error_name((int)result));
        else
            printf("%" PRId64, result);
        printf(" %f %f %s\n", (double)(env_now_ns() - begin_ns) / NS_PER_S,
               (double)(clock() - begin_cpu) / CLOCKS_PER_SEC,
               object_counters(driver->client)->last_text);
        fflush(stdout);
    }
    timer_cancel(&driver->cancel);
    object_close(driver->client);
    return 0;
}

static int run(const struct command_line *line)
{
    struct driver driver;
    int exit_code = object_options_read(line, line->arguments[0], &driver.config);
    if (exit_code != EX_OK)
        return exit_code;
    int fd = open(line->arguments[1], O_RDWR);
    driver.body = mmap(NULL, OBJECT_BODY_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (driver.body == MAP_FAILED || fcntl(STDIN_FILENO, F_SETFL, O_NONBLOCK) < 0)
        return EX_OSERR;
    return session_run("driver", serve, &driver) < 0 ? EX_OSERR : EX_OK;
}

int main(int argc, char **argv)
{
    static const struct command_option options[] = {OBJECT_OPTIONS, {0}};
    static const struct command command = {"",
                                           "BUCKET BODY_FILE",
                                           "Obey orders for an S3 client",
                                           NULL,
                                           "s3_driver lab /tmp/body",
                                           options,
                                           2,
                                           2,
                                           run};
    return command_run("s3_driver", &command, argc, argv);
}
