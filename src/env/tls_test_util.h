/* SPDX-License-Identifier: MIT */
#ifndef CFS_ENV_TLS_TEST_UTIL_H
#define CFS_ENV_TLS_TEST_UTIL_H

/* Keys for tests on Linux, and a peer that speaks TLS, but not our messages. */

#include <arpa/inet.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "env/key.h"
#include "env/linux.h"

/* All reactors of a test are of one cluster. */
static char test_key_text[KEY_TEXT_MAX];

static inline void test_use_key(void)
{
    const char *texts[1] = {test_key_text};
    if (!test_key_text[0]) {
        const struct format_uuid cluster = {{7}};
        char authority[KEY_TEXT_MAX];
        int result = key_new_authority(&cluster, authority);
        assert(result == 0);
        result = key_new(authority, KEY_NODE, test_key_text);
        assert(result == 0);
    }
    int result = net_use_keys(texts, 1);
    assert(result == 0);
}

struct test_peer {
    int fd;
    SSL *ssl;
};

/* A socket that is connected to a server here. */
static inline int test_peer_dial(const struct net_addr *server)
{
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_port = htons(server->port)};
    addr.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int result = connect(fd, (struct sockaddr *)&addr, sizeof addr);
    assert(result == 0);
    result = fcntl(fd, F_SETFL, O_NONBLOCK);
    assert(result == 0);
    return fd;
}

static inline may_yield bool test_peer_wait(const struct test_peer *peer, int result)
{
    int error = SSL_get_error(peer->ssl, result);
    if (error == SSL_ERROR_WANT_READ)
        return linux_fd_poll(peer->fd, POLLIN, 0) > 0;
    return error == SSL_ERROR_WANT_WRITE && linux_fd_poll(peer->fd, POLLOUT, 0) > 0;
}

static inline void test_peer_use_key(SSL_CTX *context)
{
    BIO *in = BIO_new_mem_buf(test_key_text, -1);
    EVP_PKEY *pair = PEM_read_bio_PrivateKey(in, NULL, NULL, NULL);
    X509 *cert = PEM_read_bio_X509(in, NULL, NULL, NULL);
    bool made = SSL_CTX_use_certificate(context, cert) && SSL_CTX_use_PrivateKey(context, pair);
    assert(made);
    X509_free(cert);
    EVP_PKEY_free(pair);
    BIO_free(in);
}

/* The handshake over a non-blocking socket. It frees the context. False: the other side ends it. */
static inline may_yield bool test_peer_shake(struct test_peer *peer, SSL_CTX *context, int fd,
                                             bool connects)
{
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    *peer = (struct test_peer){fd, SSL_new(context)};
    SSL_set_fd(peer->ssl, fd);
    int result;
    do
        result = connects ? SSL_connect(peer->ssl) : SSL_accept(peer->ssl);
    while (result != 1 && test_peer_wait(peer, result));
    SSL_CTX_free(context);
    return result == 1;
}

/* The same with the tests' key. One context serves all, since it is slow to make. */
static inline may_yield bool test_peer_open(struct test_peer *peer, int fd, bool connects)
{
    static SSL_CTX *context;
    if (!context) {
        context = SSL_CTX_new(TLS_method());
        test_peer_use_key(context);
    }
    SSL_CTX_up_ref(context);
    return test_peer_shake(peer, context, fd, connects);
}

static inline may_yield void test_peer_connect_keyless(struct test_peer *peer,
                                                       const struct net_addr *server)
{
    bool open = test_peer_shake(peer, SSL_CTX_new(TLS_method()), test_peer_dial(server), true);
    assert(open);
}

static inline may_yield void test_peer_connect(struct test_peer *peer,
                                               const struct net_addr *server)
{
    bool open = test_peer_open(peer, test_peer_dial(server), true);
    assert(open);
}

static inline may_yield int test_peer_read(const struct test_peer *peer, void *data, int bytes)
{
    int result;
    do
        result = SSL_read(peer->ssl, data, bytes);
    while (result <= 0 && test_peer_wait(peer, result));
    return result;
}

static inline may_yield int test_peer_write(const struct test_peer *peer, const void *data,
                                            int bytes)
{
    int result;
    do
        result = SSL_write(peer->ssl, data, bytes);
    while (result <= 0 && test_peer_wait(peer, result));
    return result;
}

/* As much as the other side takes now. */
static inline size_t test_peer_push(const struct test_peer *peer, const uint8_t *data, size_t bytes)
{
    size_t sent = 0, count;
    while (sent < bytes && SSL_write_ex(peer->ssl, data + sent, bytes - sent, &count))
        sent += count;
    return sent;
}

static inline void test_peer_close(struct test_peer *peer)
{
    SSL_free(peer->ssl);
    close(peer->fd);
}

#endif
