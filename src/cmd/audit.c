/* SPDX-License-Identifier: MIT */
#include "cmd/audit.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"
#include "cmd/report.h"

/* A name may have any bytes, but JSON is text. */
static json_t *text(const char *bytes)
{
    json_t *string = json_string(bytes);
    char safe[1024];
    size_t count = 0;
    if (string)
        return string;
    for (; bytes[count] && count < sizeof safe - 1; count++)
        safe[count] = (char)(bytes[count] >= ' ' && bytes[count] < 127 ? bytes[count] : '?');
    safe[count] = '\0';
    return json_string(safe);
}

static char *print(const struct node_act *act)
{
    char now_text[REPORT_UTC_BYTES], key[17];
    report_utc(time(NULL), now_text);
    snprintf(key, sizeof key, "%016llx", (unsigned long long)act->key);
    json_t *line = json_pack("{s:s, s:i, s:s, s:o, s:s, s:s, s:o, s:s, s:s}", "time", now_text,
                             "node", (int)act->node, "act", act->act, "about", text(act->about),
                             "role", act->role, "key", act->key ? key : "", "name", text(act->name),
                             "from", act->from, "result", act->result);
    if (act->untold)
        json_object_set_new(line, "untold", json_integer(act->untold));
    char *printed = json_dumps(line, JSON_COMPACT);
    json_decref(line);
    return printed;
}

static int append(const char *path, char *line)
{
    size_t bytes = strlen(line) + 1;
    int file = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file < 0)
        return -errno;
    line[bytes - 1] = '\n'; /* one write: lines of several threads and processes stay whole */
    ssize_t put = write(file, line, bytes);
    int result = put < 0 ? -errno : (size_t)put < bytes ? -ENOSPC : 0;
    line[bytes - 1] = '\0';
    close(file);
    return result;
}

void audit_write(const char *path, const struct node_act *act)
{
    char *line = print(act);
    int result = path ? append(path, line) : 0;
    if (result < 0)
        log_error("audit",
                  "file=%s why=\"%s\" effect=\"this act is only in the log\" fix=\"make "
                  "room, or let the server write there\"",
                  path, strerror(-result));
    if (!path || result < 0)
        log_info("audit", "%s", line);
    free(line);
}
