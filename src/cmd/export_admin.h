/* SPDX-License-Identifier: MIT */
#ifndef CFS_CMD_EXPORT_ADMIN_H
#define CFS_CMD_EXPORT_ADMIN_H

#include "cmd/command.h"

/* The rows with which "export add" says who gets what. */
#define EXPORT_OPTIONS                                                                             \
    {"clients", 0, "NET,...", "who may mount: up to 4 of 10.0.0.0/24, 10.0.0.7, fd00::/8, any"},   \
        {"volume", 0, "PATH", "only that volume, and what is inside it (default: everything)"},    \
        {"read-only", 0, NULL, "clients change nothing"},                                          \
        {"squash", 0, "none|root|all[:UID:GID]",                                                   \
         "who counts as a nobody (65534), or as that user (default root)"},                        \
        {"idmap", 0, "[u:|g:]INSIDE:OUTSIDE:COUNT,...",                                            \
         "users and groups, or one of both, that have other numbers in the cluster"},              \
        {"expires", 0, "TIME|DATE", "when it ends: in 30d (h, m, s), or on 2027-01-31"},           \
        {"sec", 0, "sys,krb5,krb5i,krb5p",                                                         \
         "how clients may say who their users are (default sys)"},                                 \
        {"tls", 0, NULL, "only over TLS"}, {"labels", 0, NULL, "with security labels (NFS 4.2)"},  \
        {"any-port", 0, NULL,                                                                      \
         "believe clients also if they call from ports that any user can take"}
#define EXPORT_KEYS_OPTION                                                                         \
    {"keys", 0, "FOLDER",                                                                          \
     "of the gateway (default for root /etc/claudefs/nfs, else ~/.claudefs/nfs)"}

/* claudefs export add, ls, remove: what NFS gateways serve. They return the exit code. */
int command_export_add(const struct command_line *line);
int command_export_list(const struct command_line *line);
int command_export_remove(const struct command_line *line);

#endif
