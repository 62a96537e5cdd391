/* SPDX-License-Identifier: MIT */
/* The kernel's TLS, for what a busy connection sends.
 *
 * Problem. A kernel may have faster ciphers than the distribution's OpenSSL, and a network card may
 * encrypt by itself. But the kernel refuses the flag of quiet sends (linux_send.c), so each small
 * message would cost a completion.
 *
 * Way. A connection begins with our records (linux_record.c). When it has sent BULK_BYTES in large
 * pieces, the kernel gets the key and the number of the next record, and makes all further ones.
 * The other end sees no difference. Receiving stays with us: a receive is always under way, so no
 * moment is known at which the kernel could begin with a whole record.
 *
 * Invariants.
 * K1. The key is handed over or changed only while no send is under way, and nothing waits that
 *     we have encrypted.
 * K2. The kernel takes a new key after KEY_BYTES, as AES-GCM demands. So kernels that cannot do
 *     that are not used: those before Linux 6.14.
 * K3. Connections with readable data keep our records. The kernel knows no others than TLS's.
 *
 * Limits. MPTCP and the kernel's TLS exclude each other. */
#include <fcntl.h>
#include <linux/tls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/crypto.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "env/linux/linux_conn.h"

#define BULK_BYTES (4ull << 20)
#define KEY_BYTES  (64ull << 30)

/* K2. The file is there once the module is. */
static bool kernel_renews_keys(void)
{
    char text[1024];
    const int fd = open("/proc/net/tls_stat", O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    const ssize_t bytes = read(fd, text, sizeof text - 1);
    close(fd);
    text[MAX(bytes, (ssize_t)0)] = '\0';
    return strstr(text, "TlsTxRekeyOk") != NULL;
}

static bool give_key(struct linux_conn *conn)
{
    const struct tls_half *half = &conn->tls.sends;
    struct tls12_crypto_info_aes_gcm_128 info = {
        .info = {.version = TLS_1_3_VERSION, .cipher_type = TLS_CIPHER_AES_GCM_128}};
    linux_tls_key(half, info.key);
    memcpy(info.salt, half->iv, sizeof info.salt);
    memcpy(info.iv, half->iv + sizeof info.salt, sizeof info.iv);
    for (uint32_t i = 0; i < sizeof info.rec_seq; i++)
        info.rec_seq[sizeof info.rec_seq - 1 - i] = (uint8_t)(half->number >> 8 * i);
    const bool taken = setsockopt(conn->fd, SOL_TLS, TLS_TX, &info, sizeof info) == 0;
    OPENSSL_cleanse(&info, sizeof info);
    conn->kernel.key_bytes = half->number * RECORD_BYTES;
    return taken;
}

static bool begin(struct linux_conn *conn)
{
    return !conn->tls.readable && /* K3 */
           setsockopt(conn->fd, IPPROTO_TCP, TCP_ULP, "tls", sizeof "tls") == 0 &&
           kernel_renews_keys() && give_key(conn);
}

/* 0 also if the socket has no room for the announcement: the next send tries again. */
static int renew(struct linux_conn *conn)
{
    uint8_t update[KEY_UPDATE_BYTES] = {KEY_UPDATE, 0, 0, 1, 0};
    struct iovec part = {update, sizeof update};
    union {
        struct cmsghdr head;
        uint8_t room[CMSG_SPACE(1)];
    } kind = {
        .head = {.cmsg_len = CMSG_LEN(1), .cmsg_level = SOL_TLS, .cmsg_type = TLS_SET_RECORD_TYPE}};
    const struct msghdr message = {
        .msg_iov = &part, .msg_iovlen = 1, .msg_control = &kind, .msg_controllen = sizeof kind};
    kind.room[CMSG_LEN(0)] = HOLDS_HANDSHAKE;
    const ssize_t sent = sendmsg(conn->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent < 0 && errno == EAGAIN && conn->kernel.key_bytes < 2 * KEY_BYTES)
        return 0;
    if (sent != sizeof update)
        return -ERR_CONN_LOST;
    linux_tls_next_key(&conn->tls.sends);
    conn->tls.update_asked = false;
    return give_key(conn) ? 0 : -ERR_CONN_LOST;
}

int linux_ktls_prepare(struct linux_conn *conn)
{
    struct linux_ktls *kernel = &conn->kernel;
    assert(!conn->sending); /* K1 */
    if (kernel->seals)
        return kernel->key_bytes >= KEY_BYTES || conn->tls.update_asked ? renew(conn) : 0;
    if (!kernel->tried && kernel->bulk_bytes >= BULK_BYTES && list_empty(&conn->parts)) {
        kernel->tried = true;
        kernel->seals = begin(conn);
    }
    return 0;
}
