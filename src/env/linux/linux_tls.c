/* SPDX-License-Identifier: MIT */
/* The handshake of TLS 1.3, by OpenSSL. What follows it is in linux_record.c.
 *
 * Problem. Everybody who reaches a port can speak to it, and everybody on the way can listen. A
 * handshake takes milliseconds of CPU, in which the reactor would serve nobody.
 *
 * Way. OpenSSL reads from and writes to memory that linux_conn.c gives it (a BIO of our own; the
 * library's memory BIO is five times slower). The steps of handshakes run on a thread, one for each
 * reactor. In between a connection waits for its peer and occupies nothing, so strangers who stand
 * still cannot keep others out.
 *
 *     reactor --step--> pipe --> thread: SSL_do_handshake --> pipe --> reactor: done
 *
 * Callers give up after two seconds, and come again. A server that has just started gets all of
 * them at once. If it served them in order, it could answer each one too late, and never catch up.
 *
 * Invariants.
 * T1. An SSL is used by one thread at a time: the reactor touches it only when no step is under
 * way.
 * T2. A certificate counts if an authority of ours has signed it, and says what its owner may be. A
 *     client without a certificate is a stranger.
 * T3. File data travels readable only if the server has chosen that in the handshake (ALPN). What
 *     is said in it is signed by both ends, so nobody between them can choose.
 * T4. The reactor changes nothing of a ring but certificates. The thread reads these under a lock.
 * T5. Handshakes that have begun go on first. Of the other callers the newest one is next, because
 *     it has the most time left. The oldest ones are dropped without a signature if they have left.
 * T6. A turn of the reactor takes many steps that have ended. So long turns do not limit the rate.
 *
 * Not here. Tickets and early data: a connection lives for long, and a second way in would need the
 * same checks. */
#include <fcntl.h>
#include <openssl/err.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/log.h"
#include "env/linux/linux_internal.h"
#include "env/program.h"

enum {
    KEYS_MAX = 64,
    STEPS_MAX = 4096,    /* of handshakes at a time; more are refused */
    STEPS_AT_ONCE = 128, /* that are read from a pipe */
};

struct linux_ring {
    struct linux_key keys[KEYS_MAX];
    uint32_t count;
    SSL_CTX *client;
    SSL_CTX *server; /* NULL: a stranger cannot be one */
    struct linux_shaker *shaker;
    struct linux_ring *before;
};

/* What the rings of a reactor share. */
struct linux_shaker {
    struct linux_ring *rings; /* all that were made, the newest first: connections may use each */
    pthread_mutex_t renewal;  /* T4 */
    BIO_METHOD *method;
    struct linux_thread *thread;
    int to_thread[2];
    int to_reactor[2];
    struct linux_op op;
    struct tls_step *ended[STEPS_AT_ONCE]; /* read from the pipe */
    uint32_t under_way;
};

/* ---- memory as a file ------------------------------------------------------------------------ */

static int memory_read(BIO *bio, char *data, int bytes)
{
    struct linux_tls *tls = BIO_get_data(bio);
    size_t count = MIN((size_t)bytes, tls->in_bytes);
    BIO_clear_retry_flags(bio);
    if (count == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    memcpy(data, tls->in, count);
    tls->in += count;
    tls->in_bytes -= count;
    return (int)count;
}

static int memory_write(BIO *bio, const char *data, int bytes)
{
    struct linux_tls *tls = BIO_get_data(bio);
    struct buf *out = tls->out;
    BIO_clear_retry_flags(bio);
    if (!out || (uint32_t)bytes > out->size - out->bytes)
        return -1;
    memcpy(out->data + out->bytes, data, (size_t)bytes);
    out->bytes += (uint32_t)bytes;
    return bytes;
}

static long memory_ctrl(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* ---- who is there ---------------------------------------------------------------------------- */

static bool is_signed(X509 *cert, const X509 *authority)
{
    return X509_verify(cert, X509_get0_pubkey(authority)) == 1;
}

/* Has the authority that a stranger knows by its fingerprint signed it? It has been sent along. */
static bool is_signed_by(X509 *cert, const STACK_OF(X509) * sent,
                         const uint8_t print[KEY_PRINT_BYTES])
{
    for (int i = 0; sent && i < sk_X509_num(sent); i++) {
        const X509 *authority = sk_X509_value(sent, i);
        uint8_t its[KEY_PRINT_BYTES];
        unsigned bytes = sizeof its;
        if (X509_digest(authority, EVP_sha256(), its, &bytes) &&
            memcmp(its, print, sizeof its) == 0)
            return is_signed(cert, authority);
    }
    return false;
}

/* T2. For SSL_CTX_set_cert_verify_callback. */
static int verify(X509_STORE_CTX *context, void *arg)
{
    const struct linux_ring *ring = arg;
    X509 *cert = X509_STORE_CTX_get0_cert(context);
    struct key_owner owner;
    bool good = false;
    if (linux_key_owner(cert, &owner) && owner.role != KEY_STRANGER) {
        for (uint32_t i = 0; i < ring->count && !good; i++) {
            const struct linux_key *key = &ring->keys[i];
            if (memcmp(&key->owner.cluster, &owner.cluster, sizeof owner.cluster) != 0)
                continue;
            good = key->pair
                       ? is_signed(cert, key->authority)
                       : is_signed_by(cert, X509_STORE_CTX_get0_untrusted(context), key->print);
        }
    }
    X509_STORE_CTX_set_error(context, good ? X509_V_OK : X509_V_ERR_CERT_UNTRUSTED);
    return good;
}

/* The server says which authority it knows. */
static int choose(SSL *ssl, X509 **ret_cert, EVP_PKEY **ret_pair)
{
    const struct linux_ring *ring = SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
    const STACK_OF(X509_NAME) *names = SSL_get0_peer_CA_list(ssl);
    for (uint32_t i = 0; i < ring->count; i++) {
        const struct linux_key *key = &ring->keys[i];
        for (int n = 0; key->pair && names && n < sk_X509_NAME_num(names); n++) {
            if (X509_NAME_cmp(sk_X509_NAME_value(names, n),
                              X509_get_subject_name(key->authority)) != 0)
                continue;
            pthread_mutex_lock(&ring->shaker->renewal);
            const bool held = X509_up_ref(key->cert) && EVP_PKEY_up_ref(key->pair);
            *ret_cert = key->cert;
            *ret_pair = key->pair;
            pthread_mutex_unlock(&ring->shaker->renewal);
            return held;
        }
    }
    return 0;
}

/* ---- keys of a reactor ----------------------------------------------------------------------- */

/* The one thing that a client offers: file data may travel readable. */
static const uint8_t readable[] = "\x11"
                                  "claudefs-readable";
enum { READABLE_BYTES = sizeof readable - 1 };

/* T3. On the server, when it is offered. */
static int choose_readable(SSL *ssl, const uint8_t **ret_name, uint8_t *ret_bytes,
                           const uint8_t *offered, unsigned bytes, void *arg)
{
    const struct linux_tls *tls = BIO_get_data(SSL_get_rbio(ssl));
    (void)arg;
    if (!tls->readable || bytes != READABLE_BYTES || memcmp(offered, readable, bytes) != 0)
        return SSL_TLSEXT_ERR_NOACK;
    *ret_name = readable + 1;
    *ret_bytes = READABLE_BYTES - 1;
    return SSL_TLSEXT_ERR_OK;
}

/* OpenSSL gives the secrets of a connection to nobody but who writes a log of them. */
static void take_secret(const SSL *ssl, const char *line)
{
    struct linux_tls *tls = BIO_get_data(SSL_get_rbio(ssl));
    bool of_client = strncmp(line, "CLIENT_TRAFFIC_SECRET_0 ", 24) == 0;
    if (!of_client && strncmp(line, "SERVER_TRAFFIC_SECRET_0 ", 24) != 0)
        return;
    struct tls_half *half = of_client == !SSL_is_server(ssl) ? &tls->sends : &tls->receives;
    size_t bytes;
    int read =
        OPENSSL_hexstr2buf_ex(half->secret, sizeof half->secret, &bytes, strrchr(line, ' ') + 1, 0);
    assert(read && bytes == sizeof half->secret);
}

static SSL_CTX *context_new(struct linux_ring *ring)
{
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    bool made = context && SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) &&
                SSL_CTX_set_ciphersuites(context, "TLS_AES_128_GCM_SHA256") &&
                SSL_CTX_set_num_tickets(context, 0);
    assert(made); /* the library lacks what TLS 1.3 demands of it */
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_cert_verify_callback(context, verify, ring);
    SSL_CTX_set_app_data(context, ring);
    SSL_CTX_set_keylog_callback(context, take_secret);
    return context;
}

static SSL_CTX *server_context_new(struct linux_ring *ring)
{
    const struct linux_key *key = &ring->keys[0];
    if (ring->count != 1 || !key->cert)
        return NULL;
    SSL_CTX *context = context_new(ring);
    bool made = SSL_CTX_use_certificate(context, key->cert) &&
                SSL_CTX_use_PrivateKey(context, key->pair) &&
                SSL_CTX_add1_chain_cert(context, key->authority) &&
                SSL_CTX_add_client_CA(context, key->authority);
    assert(made); /* linux_key_read has seen that they fit */
    SSL_CTX_set_alpn_select_cb(context, choose_readable, NULL);
    return context;
}

/* The handshake is over: the library's part in the connection, too. */
static int shaken(struct linux_tls *tls, struct key_owner *ret_owner)
{
    const uint8_t *chosen;
    unsigned bytes;
    X509 *cert = SSL_get0_peer_certificate(tls->ssl);
    *ret_owner = (struct key_owner){0};
    if (cert && !linux_key_owner(cert, ret_owner))
        return -EKEYREJECTED;
    SSL_get0_alpn_selected(tls->ssl, &chosen, &bytes);
    tls->readable = bytes > 0;
    linux_records_begin(tls);
    SSL_free(tls->ssl);
    tls->ssl = NULL;
    return 1;
}

static int shake(struct linux_tls *tls, struct key_owner *ret_owner)
{
    int result = SSL_do_handshake(tls->ssl);
    if (result == 1)
        return shaken(tls, ret_owner);
    if (SSL_get_error(tls->ssl, result) == SSL_ERROR_WANT_READ)
        return 0;
    bool untrusted = SSL_get_verify_result(tls->ssl) != X509_V_OK;
    return untrusted ? -EKEYREJECTED : -ERR_CORRUPT_WIRE;
}

/* Steps that the thread has taken from its pipe, the oldest first. */
struct line {
    struct list begun;
    struct list callers; /* each has its first step to do */
};

static bool is_ready(int fd, short events)
{
    return poll(&(struct pollfd){.fd = fd, .events = events}, 1, 0) > 0;
}

/* Take all steps from the pipe. It waits if there is nothing to do. False: the pipe was closed. */
static bool line_fill(struct line *line, int pipe)
{
    struct tls_step *steps[STEPS_AT_ONCE];
    while ((list_empty(&line->begun) && list_empty(&line->callers)) || is_ready(pipe, POLLIN)) {
        const ssize_t bytes = read(pipe, steps, sizeof steps);
        if (bytes <= 0)
            return false;
        for (size_t i = 0; i < (size_t)bytes / sizeof(struct tls_step *); i++) {
            const SSL *ssl = steps[i]->tls->ssl;
            const bool calls = SSL_is_server(ssl) && SSL_in_before(ssl);
            list_push_back(calls ? &line->callers : &line->begun, &steps[i]->link);
        }
    }
    return true;
}

/* What is not TLS is still looked at: that is cheap, and the log is to name it. */
static bool has_left(const struct tls_step *step)
{
    const struct linux_tls *tls = step->tls;
    return tls->in_bytes > 0 && tls->in[0] == SSL3_RT_HANDSHAKE && is_ready(step->fd, POLLRDHUP);
}

/* T5. *ret_left: its caller has left. */
static struct tls_step *line_next(struct line *line, bool *ret_left)
{
    const bool goes_on = !list_empty(&line->begun);
    struct tls_step *step =
        list_first(goes_on ? &line->begun : &line->callers, struct tls_step, link);
    *ret_left = !goes_on && has_left(step);
    if (!goes_on && !*ret_left)
        step = list_last(&line->callers, struct tls_step, link);
    list_remove(&step->link);
    return step;
}

static void thread_main(void *arg)
{
    const struct linux_shaker *shaker = arg;
    struct line line;
    list_init(&line.begun);
    list_init(&line.callers);
    while (line_fill(&line, shaker->to_thread[0])) {
        bool left;
        struct tls_step *step = line_next(&line, &left);
        step->result = left ? -ERR_CONN_LOST : shake(step->tls, &step->owner);
        ERR_clear_error();
        if (write(shaker->to_reactor[1], &step, sizeof step) != sizeof step)
            return;
    }
}

static void await_steps(struct linux_reactor *linux_reactor, struct linux_shaker *shaker)
{
    const struct iovec room = {shaker->ended, sizeof shaker->ended};
    linux_reactor->engine->read(linux_reactor, &shaker->op, shaker->to_reactor[0], room);
}

static void step_ended(struct linux_op *op, int result, uint32_t flags)
{
    struct linux_shaker *shaker = container_of(op, struct linux_shaker, op);
    struct linux_reactor *linux_reactor = linux_of(reactor_self());
    struct tls_step *steps[STEPS_AT_ONCE]; /* the next read overwrites shaker->ended */
    const uint32_t count = (uint32_t)((size_t)result / sizeof(struct tls_step *));
    (void)flags;
    assert(result > 0 && count * sizeof(struct tls_step *) == (size_t)result);
    assert(count <= shaker->under_way);
    memcpy(steps, shaker->ended, (size_t)result);
    shaker->under_way -= count;
    if (shaker->under_way > 0)
        await_steps(linux_reactor, shaker);
    for (uint32_t i = 0; i < count; i++) /* T6 */
        steps[i]->done(steps[i]);
}

bool linux_tls_step(struct linux_reactor *linux_reactor, struct tls_step *step)
{
    struct linux_shaker *shaker = linux_reactor->shaker;
    if (shaker->under_way >= STEPS_MAX)
        return false;
    ssize_t sent = write(shaker->to_thread[1], &step, sizeof step);
    assert(sent == sizeof step); /* STEPS_MAX of them fit into a pipe */
    if (shaker->under_way++ == 0)
        await_steps(linux_reactor, shaker);
    return true;
}

bool linux_tls_is_busy(const struct linux_reactor *linux_reactor)
{
    return linux_reactor->shaker && linux_reactor->shaker->under_way > 0;
}

void linux_tls_disown(const struct linux_reactor *linux_reactor)
{
    const struct linux_shaker *shaker = linux_reactor->shaker;
    for (uint32_t i = 0; shaker && i < 2; i++) {
        close(shaker->to_thread[i]);
        close(shaker->to_reactor[i]);
    }
}

static void ring_free(struct linux_ring *ring)
{
    SSL_CTX_free(ring->client);
    SSL_CTX_free(ring->server);
    for (uint32_t i = 0; i < ring->count; i++)
        linux_key_free(&ring->keys[i]);
    mem_free(ring);
}

void linux_keys_free(struct linux_reactor *linux_reactor)
{
    struct linux_shaker *shaker = linux_reactor->shaker;
    struct reactor *reactor = &linux_reactor->base;
    if (!shaker)
        return;
    close(shaker->to_thread[1]); /* ends the thread */
    linux_thread_join(shaker->thread);
    close(shaker->to_thread[0]);
    close(shaker->to_reactor[0]);
    close(shaker->to_reactor[1]);
    while (shaker->rings) {
        struct linux_ring *ring = shaker->rings;
        shaker->rings = ring->before;
        ring_free(ring);
    }
    while (reactor->named_keys) {
        struct net_key *key = reactor->named_keys;
        reactor->named_keys = key->next;
        mem_free(key);
    }
    BIO_meth_free(shaker->method);
    mem_free(shaker);
    linux_reactor->shaker = NULL;
    linux_reactor->keys = NULL;
}

static void *openssl_realloc(void *block, size_t bytes, const char *file, int line)
{
    if (bytes == 0) {
        free(block);
        return NULL;
    }
    block = realloc(block, bytes);
    if (!block)
        mem_exhausted(bytes);
    return block;
}

static void *openssl_malloc(size_t bytes, const char *file, int line)
{
    return openssl_realloc(NULL, bytes, file, line);
}

void env_program_begin(void)
{
    /* It fails if a library has used OpenSSL before main. Handshakes then fail instead. */
    (void)CRYPTO_set_mem_functions(openssl_malloc, openssl_realloc, NULL);
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); /* if it fails, so does each use */
}

static int thread_start(struct linux_shaker *shaker)
{
    if (pipe2(shaker->to_thread, O_CLOEXEC) < 0)
        return -errno;
    if (pipe2(shaker->to_reactor, O_CLOEXEC) < 0) {
        int error = -errno;
        close(shaker->to_thread[0]);
        close(shaker->to_thread[1]);
        return error;
    }
    sigset_t all, before;
    sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before); /* signals are for the reactor's thread */
    int result = linux_thread_start("cfs-handshake", thread_main, shaker, &shaker->thread);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (result < 0) {
        for (uint32_t i = 0; i < 2; i++) {
            close(shaker->to_thread[i]);
            close(shaker->to_reactor[i]);
        }
    }
    return result;
}

static int shaker_start(struct linux_reactor *linux_reactor)
{
    struct linux_shaker *shaker = mem_zalloc(sizeof *shaker);
    shaker->renewal = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    shaker->op.complete = step_ended;
    int result = thread_start(shaker);
    if (result < 0) {
        mem_free(shaker);
        return result;
    }
    /* No index of its own: a process has 127, and a program with our library may need them. */
    shaker->method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "connection");
    assert(shaker->method);
    BIO_meth_set_read(shaker->method, memory_read);
    BIO_meth_set_write(shaker->method, memory_write);
    BIO_meth_set_ctrl(shaker->method, memory_ctrl);
    linux_reactor->shaker = shaker;
    return 0;
}

int linux_net_use_keys(struct reactor *reactor, const char *const *texts, uint32_t count,
                       struct net_key *named)
{
    struct linux_reactor *linux_reactor = linux_of(reactor);
    struct linux_ring *ring = mem_zalloc(sizeof *ring);
    int result = count == 0 || count > KEYS_MAX ? -EINVAL : 0;
    for (uint32_t i = 0; i < count && result == 0; i++) {
        result = linux_key_read(texts[i], &ring->keys[i]);
        ring->count += result == 0;
        if (result == 0 && ring->keys[i].cert && !ring->keys[i].authority)
            result = -EINVAL; /* an authority signs keys, and does nothing else */
    }
    if (result == 0 && !linux_reactor->shaker)
        result = shaker_start(linux_reactor);
    if (result < 0) {
        ring_free(ring);
        return result;
    }
    ring->client = context_new(ring);
    SSL_CTX_set_client_cert_cb(ring->client, choose);
    int offered = SSL_CTX_set_alpn_protos(ring->client, readable, READABLE_BYTES);
    assert(offered == 0);
    ring->server = server_context_new(ring);
    ring->shaker = linux_reactor->shaker;
    ring->before = ring->shaker->rings;
    ring->shaker->rings = ring;
    if (named)
        named->ring = ring;
    else
        linux_reactor->keys = ring;
    return 0;
}

static bool ring_renew(struct linux_ring *ring, X509 *cert)
{
    bool taken = false;
    pthread_mutex_lock(&ring->shaker->renewal);
    for (uint32_t i = 0; i < ring->count; i++)
        taken |= linux_key_renew(&ring->keys[i], cert);
    pthread_mutex_unlock(&ring->shaker->renewal);
    /* Handshakes that have begun have their own reference to the old one. */
    return taken && (!ring->server || SSL_CTX_use_certificate(ring->server, cert));
}

int linux_net_renew_key(struct reactor *reactor, const char *certificate)
{
    const struct linux_shaker *shaker = linux_of(reactor)->shaker;
    X509 *cert = shaker ? linux_cert_read(certificate) : NULL;
    bool taken = false;
    for (struct linux_ring *ring = cert ? shaker->rings : NULL; ring; ring = ring->before)
        taken |= ring_renew(ring, cert);
    X509_free(cert);
    ERR_clear_error();
    return taken ? 0 : -EINVAL;
}

bool linux_key_update(char text[KEY_TEXT_MAX])
{
    const struct linux_ring *ring = linux_of(reactor_self())->keys;
    struct linux_key key;
    bool newer = false;
    if (!ring || linux_key_read(text, &key) < 0)
        return false;
    for (uint32_t i = 0; i < ring->count; i++)
        newer |= ring->keys[i].cert && linux_key_renew(&key, ring->keys[i].cert);
    newer = newer && linux_key_write(&key, text) == 0;
    linux_key_free(&key);
    return newer;
}

/* ---- a connection ---------------------------------------------------------------------------- */

int linux_tls_init(struct linux_tls *tls, struct linux_ring *ring, bool connects)
{
    SSL_CTX *context = !ring ? NULL : connects ? ring->client : ring->server;
    if (!context)
        return -ENOKEY;
    BIO *bio = BIO_new(ring->shaker->method);
    *tls = (struct linux_tls){.ssl = SSL_new(context), .ring = ring};
    assert(bio && tls->ssl);
    BIO_set_data(bio, tls);
    BIO_set_init(bio, 1);
    SSL_set_bio(tls->ssl, bio, bio);
    if (connects)
        SSL_set_connect_state(tls->ssl);
    else
        SSL_set_accept_state(tls->ssl);
    return 0;
}

void linux_tls_fini(struct linux_tls *tls)
{
    SSL_free(tls->ssl);
    linux_records_end(tls);
}
