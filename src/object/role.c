/* SPDX-License-Identifier: MIT */
/* Credentials of the machine's instance role, from the metadata service (IMDSv2).
 *
 * The service offers new credentials at least five minutes before the old ones expire. A client in
 * use asks more often than that, so it needs no correct wall clock. One call asks and the others
 * wait for it. If the service fails, the old credentials stay in use. */
#include <stdio.h>

#include "object/object_internal.h"

#define ENDPOINT   "http://169.254.169.254"
#define ROLES_PATH "meta-data/iam/security-credentials/"
#define RENEW_NS   (120 * NS_PER_S)
#define ANSWER_NS  (2 * NS_PER_S) /* the service is on this machine, or there is none */

enum { WORD_MAX = 256 };

/* Sends call->headers. The answer is the text in call->small_body. */
static may_yield int ask(struct object_call *call, const char *method, const char *path)
{
    const char *endpoint = call->client->config.role_endpoint;
    if (!endpoint[0])
        endpoint = ENDPOINT;
    snprintf(call->url, sizeof call->url, "%s%slatest/%s", endpoint,
             endpoint[strlen(endpoint) - 1] == '/' ? "" : "/", path);
    const struct http_request request = {
        .method = method,
        .url = call->url,
        .headers = call->headers,
        .room = call->small_body,
        .room_bytes = sizeof call->small_body - 1,
        .deadline_ns = MIN(call->order->deadline_ns, env_now_ns() + ANSWER_NS),
        .no_proxy = true,
    };
    if (http_perform(call->client->http, &request, &call->answer) < 0)
        return object_fail(call, -ENOKEY, "no instance role: %s: %s", endpoint, call->answer.why);
    if (call->answer.status != 200)
        return object_fail(call, -ENOKEY, "no instance role: %s answers %u", call->url,
                           call->answer.status);
    call->small_body[call->answer.body_bytes] = '\0';
    return 0;
}

static int malformed(struct object_call *call)
{
    return object_fail(call, -ENOKEY, "no instance role: the answer of %s is malformed", call->url);
}

/* The same for an answer whose first line goes into the next request. */
static may_yield int ask_word(struct object_call *call, const char *method, const char *path,
                              char word[WORD_MAX])
{
    int result = ask(call, method, path);
    if (result < 0)
        return result;
    call->small_body[strcspn(call->small_body, "\r\n")] = '\0';
    memcpy(word, call->small_body, WORD_MAX);
    return word[0] && parse_is_visible(word, WORD_MAX) ? 0 : malformed(call);
}

static may_yield int fetch(struct object_call *call)
{
    char word[WORD_MAX], path[sizeof ROLES_PATH + WORD_MAX];
    snprintf(call->headers, sizeof call->headers, "x-aws-ec2-metadata-token-ttl-seconds:60\n");
    int result = ask_word(call, "PUT", "api/token", word);
    if (result < 0)
        return result;
    snprintf(call->headers, sizeof call->headers, "x-aws-ec2-metadata-token:%s\n", word);
    result = ask_word(call, "GET", ROLES_PATH, word);
    if (result < 0)
        return result;
    snprintf(path, sizeof path, ROLES_PATH "%s", word);
    result = ask(call, "GET", path);
    if (result < 0)
        return result;
    return parse_role(call->small_body, &call->client->config.credentials) ? 0 : malformed(call);
}

may_yield int object_role_renew(struct object_call *call)
{
    struct object_client *client = call->client;
    if (client->config.identity != OBJECT_ROLE)
        return 0;
    while (client->role_renewing) {
        if (waitq_wait(&client->role_renewed, call->order->deadline_ns) < 0)
            return object_fail(call, -ENOKEY, "no instance role: its service does not answer");
    }
    if (env_now_ns() < client->role_due_ns)
        return 0;
    client->role_renewing = true;
    int result = fetch(call);
    client->role_renewing = false;
    waitq_wake_all(&client->role_renewed);
    if (!client->config.credentials.access_key[0])
        return result;
    client->role_due_ns = env_now_ns() + RENEW_NS;
    return 0;
}
