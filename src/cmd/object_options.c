/* SPDX-License-Identifier: MIT */
/* How a command reaches an S3 store. The variables are those of the AWS tools. No option takes a
 * secret, because every user of the machine can read a command line. */
#include "cmd/object_options.h"

#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/mem.h"
#include "cmd/report.h"

enum { FILE_BYTES_MAX = 1 << 20, REQUESTS_MAX = 1000000 };

/* A text that is too long leaves the field without a NUL, so object_config_check refuses it. */
static void fill(char *field, size_t field_bytes, const char *text)
{
    memcpy(field, text, MIN(strlen(text) + 1, field_bytes));
}
#define FILL(field, text) fill(field, sizeof(field), text)

static const char *variable(const char *name, const char *otherwise)
{
    const char *value = getenv(name);
    return value && value[0] ? value : otherwise;
}

static const char *option(const struct command_line *line, const char *name, const char *otherwise)
{
    const char *value = command_value(line, name);
    return value ? value : otherwise;
}

static int read_file(const char *path, const char *profile, struct object_config *config)
{
    char why[OBJECT_TEXT_MAX] = "", *text = mem_zalloc(FILE_BYTES_MAX);
    FILE *file = fopen(path, "re");
    int result;
    if (file && fread(text, 1, FILE_BYTES_MAX, file) == FILE_BYTES_MAX)
        result = -EFBIG;
    else if (!file || ferror(file))
        result = -errno;
    else
        result = object_credentials_parse(text, profile, config, why);
    if (file)
        (void)fclose(file); /* only read */
    mem_free(text);
    if (result == 0)
        return EX_OK;
    return report_error(
        why[0] ? EX_CONFIG : report_exit_code(result),
        &(struct report){.what = "cannot read the credentials",
                         .where = path,
                         .why = why[0] ? why : error_text(result),
                         .effect = "nothing was done",
                         .fix = "the file needs the lines [default], aws_access_key_id = ... and "
                                "aws_secret_access_key = ...; --profile names another section"});
}

static int read_credentials(const struct command_line *line, struct object_config *config)
{
    const char *source = command_value(line, "credentials");
    const char *profile = option(line, "profile", variable("AWS_PROFILE", NULL));
    if (!source && !command_value(line, "profile") && variable("AWS_ACCESS_KEY_ID", NULL)) {
        FILL(config->credentials.access_key, variable("AWS_ACCESS_KEY_ID", ""));
        FILL(config->credentials.secret_key, variable("AWS_SECRET_ACCESS_KEY", ""));
        FILL(config->credentials.token, variable("AWS_SESSION_TOKEN", ""));
        return EX_OK;
    }
    if (!source) {
        const char *usual = report_text("%s/.aws/credentials", variable("HOME", ""));
        source = variable("AWS_SHARED_CREDENTIALS_FILE",
                          profile || access(usual, F_OK) == 0 ? usual : "role");
    }
    if (strcmp(source, "role") == 0) {
        config->identity = OBJECT_ROLE;
        FILL(config->role_endpoint, variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", ""));
    } else if (strcmp(source, "none") == 0) {
        config->identity = OBJECT_ANONYMOUS;
    } else {
        return read_file(source, profile, config);
    }
    return EX_OK;
}

int object_options_read(const struct command_line *line, const char *bucket,
                        struct object_config *ret_config)
{
    struct object_config config = {0};
    uint64_t requests = 0;
    if (!command_size(line, "bandwidth", 64 * KIB, TIB, &config.limits.bytes_per_s) ||
        !command_number(line, "requests", 1, REQUESTS_MAX, &requests))
        return EX_USAGE;
    config.limits.requests_per_s = (uint32_t)requests;
    FILL(config.bucket, bucket);
    FILL(config.region,
         option(line, "region", variable("AWS_REGION", variable("AWS_DEFAULT_REGION", ""))));
    int exit_code = read_credentials(line, &config);
    if (exit_code != EX_OK)
        return exit_code;
    const char *amazon = report_text("https://s3.%.*s%samazonaws.com", (int)sizeof config.region,
                                     config.region, config.region[0] ? "." : "");
    FILL(config.endpoint, option(line, "endpoint", variable("AWS_ENDPOINT_URL", amazon)));
    const char *style = command_value(line, "style"), *why = object_config_check(&config);
    if (style && strcmp(style, "path") == 0)
        config.style = OBJECT_STYLE_PATH;
    else if (style && strcmp(style, "host") == 0)
        config.style = OBJECT_STYLE_HOST;
    else if (style)
        why = "--style is neither path nor host";
    if (why)
        return report_error(
            EX_USAGE,
            &(struct report){.what = "cannot use this bucket",
                             .where = bucket,
                             .why = why,
                             .effect = "nothing was done",
                             .fix = "correct the option, or the AWS_ variable that stands for it"});
    *ret_config = config;
    return EX_OK;
}

const char *object_options_fix(int error)
{
    switch (error) {
    case -EACCES:
        return "check the keys and the bucket's policy";
    case -ENOKEY:
        return "give --credentials FILE, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; a "
               "public bucket takes --credentials none";
    case -EKEYREJECTED:
        return "add the store's authority to those of the system, or name it in SSL_CERT_FILE";
    case -ENXIO:
    case -EINVAL:
    case -EBADMSG:
        return "check the bucket's name, --endpoint, --region and --style";
    case -EHOSTDOWN:
        return "check --endpoint and the network";
    case -ELIBACC:
        return "install libcurl";
    default:
        return NULL;
    }
}
