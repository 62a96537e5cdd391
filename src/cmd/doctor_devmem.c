/* SPDX-License-Identifier: MIT */
/* The doctor's look for Device Memory TCP (theory in doctor.c).
 *
 * With it a network card receives payloads into a dma-buf. That needs a kernel that can bind one to
 * a queue (6.12), and a card that puts headers and payloads into different buffers. Both are asked
 * by generic netlink, which needs no rights. ClaudeFS does not use it (ADR-0050), so its lack is no
 * problem. */
#include <linux/ethtool_netlink.h>
#include <linux/genetlink.h>
#include <net/if.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cmd/doctor_internal.h"
#include "cmd/report.h"

/* Our headers may be older than these. */
enum { NETDEV_BIND_RX = 13, RINGS_TCP_DATA_SPLIT = 11, DATA_SPLIT_UNKNOWN = 0 };
enum { MESSAGE_BYTES = 8192 };

struct message {
    struct nlmsghdr head;
    struct genlmsghdr generic;
    uint8_t attributes[MESSAGE_BYTES];
};

/* Take the first attribute off the list. False: there is none. */
static bool attribute_next(struct slice *list, uint32_t *ret_type, struct slice *ret_value)
{
    const uint8_t *at = list->data;
    struct nlattr head;
    if (list->bytes < sizeof head)
        return false;
    memcpy(&head, at, sizeof head);
    if (head.nla_len < sizeof head || head.nla_len > list->bytes)
        return false;
    const size_t taken = MIN(round_up(head.nla_len, NLA_ALIGNTO), (uint64_t)list->bytes);
    *ret_type = head.nla_type & ~(uint32_t)(NLA_F_NESTED | NLA_F_NET_BYTEORDER);
    *ret_value = slice_of(at + sizeof head, head.nla_len - sizeof head);
    *list = slice_of(at + taken, list->bytes - taken);
    return true;
}

/* Empty if there is none of that type. */
static struct slice attribute_find(struct slice list, uint32_t wanted)
{
    struct slice value;
    uint32_t type;
    while (attribute_next(&list, &type, &value)) {
        if (type == wanted)
            return value;
    }
    return (struct slice){0};
}

static uint32_t number_of(struct slice value)
{
    uint32_t number = 0; /* we run on little-endian machines */
    if (value.bytes > 0)
        memcpy(&number, value.data, MIN((size_t)value.bytes, sizeof number));
    return number;
}

/* Send a command with one attribute. The attributes of its answer, in *message; empty: it has
 * failed. The kernel answers before send returns. */
static struct slice ask(uint32_t family, uint8_t command, uint16_t type, struct slice value,
                        struct message *message)
{
    const size_t heads = offsetof(struct message, attributes);
    const struct nlattr head = {(uint16_t)(sizeof head + value.bytes), type};
    const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_GENERIC);
    *message = (struct message){
        .head = {.nlmsg_len = (uint32_t)(heads + round_up(head.nla_len, NLA_ALIGNTO)),
                 .nlmsg_type = (uint16_t)family,
                 .nlmsg_flags = NLM_F_REQUEST},
        .generic = {.cmd = command, .version = 1}};
    memcpy(message->attributes, &head, sizeof head);
    memcpy(message->attributes + sizeof head, value.data, value.bytes);
    ssize_t got = fd < 0 ? -1 : send(fd, message, message->head.nlmsg_len, 0);
    if (got > 0)
        got = recv(fd, message, sizeof *message, MSG_DONTWAIT);
    if (fd >= 0)
        close(fd);
    if (got < (ssize_t)heads || message->head.nlmsg_type != family)
        return (struct slice){0};
    return slice_of(message->attributes, (size_t)got - heads);
}

static struct slice ask_family(const char *name, struct message *message)
{
    return ask(GENL_ID_CTRL, CTRL_CMD_GETFAMILY, CTRL_ATTR_FAMILY_NAME,
               slice_of(name, strlen(name) + 1), message);
}

static bool kernel_binds(void)
{
    struct message message;
    struct slice commands = attribute_find(ask_family("netdev", &message), CTRL_ATTR_OPS), command;
    uint32_t index;
    while (attribute_next(&commands, &index, &command)) {
        if (number_of(attribute_find(command, CTRL_ATTR_OP_ID)) == NETDEV_BIND_RX)
            return true;
    }
    return false;
}

/* A driver that can says whether it does. Others do not know the question. */
static bool card_splits(uint32_t ethtool, uint32_t card)
{
    const struct {
        struct nlattr head;
        uint32_t index;
    } which = {{sizeof which, ETHTOOL_A_HEADER_DEV_INDEX}, card};
    struct message message;
    const struct slice rings =
        ask(ethtool, ETHTOOL_MSG_RINGS_GET, ETHTOOL_A_RINGS_HEADER | NLA_F_NESTED,
            slice_of(&which, sizeof which), &message);
    return number_of(attribute_find(rings, RINGS_TCP_DATA_SPLIT)) != DATA_SPLIT_UNKNOWN;
}

/* The name of the first one that can, or NULL. */
static const char *card_that_splits(void)
{
    struct message message;
    const uint32_t ethtool =
        number_of(attribute_find(ask_family(ETHTOOL_GENL_NAME, &message), CTRL_ATTR_FAMILY_ID));
    struct if_nameindex *cards = ethtool ? if_nameindex() : NULL;
    const char *name = NULL;
    for (const struct if_nameindex *card = cards; card && card->if_index && !name; card++) {
        if (card_splits(ethtool, card->if_index))
            name = report_text("%s", card->if_name);
    }
    if (cards)
        if_freenameindex(cards);
    return name;
}

void doctor_check_devmem(struct doctor *doctor)
{
    const char *card = card_that_splits();
    doctor_begin(doctor, "devmem");
    doctor_end(doctor,
               report_text("Device Memory TCP is not used; the kernel %s it, and %s can split "
                           "headers from data",
                           kernel_binds() ? "knows" : "lacks", card ? card : "no card"));
}
