/* SPDX-License-Identifier: MIT */
/* The tool's subcommands, in one table. */
#include "cmd/command.h"
#include "cmd/copies_admin.h"
#include "cmd/demo.h"
#include "cmd/device.h"
#include "cmd/dispatch.h"
#include "cmd/doctor.h"
#include "cmd/explain.h"
#include "cmd/export_admin.h"
#include "cmd/files.h"
#include "cmd/format.h"
#include "cmd/fsck.h"
#include "cmd/group_admin.h"
#include "cmd/job_admin.h"
#include "cmd/key_admin.h"
#include "cmd/key_rights.h"
#include "cmd/mount.h"
#include "cmd/node_admin.h"
#include "cmd/object_options.h"
#include "cmd/process.h"
#include "cmd/quota_admin.h"
#include "cmd/run.h"
#include "cmd/serve.h"
#include "cmd/session.h"
#include "cmd/site_admin.h"
#include "cmd/snapshot_admin.h"
#include "cmd/stats.h"
#include "cmd/status.h"
#include "cmd/support.h"
#include "cmd/tier_admin.h"
#include "cmd/trash_admin.h"
#include "cmd/uninstall.h"
#include "cmd/unsent.h"
#include "cmd/upgrade.h"
#include "cmd/volume_admin.h"

#define OPTIONS_END {NULL, 0, NULL, NULL}
#define DEMO_DIR                                                                                   \
    {"dir", 0, "DIR", "where it lives (default $XDG_STATE_HOME/claudefs/demo or ~/.claudefs/demo)"}

static const struct command_option demo_up_options[] = {
    {"nodes", 0, "N", "how many servers, 1 to 16 (default 3)"},
    {"copies", 0, "N", "copies of everything, 1 to 5 (default 3)"},
    {"reactors", 0, "N",
     "threads of each server, each with its part of the disk, at least 1G (default: this machine's "
     "cores shared by the servers)"},
    {"size", 0, "SIZE", "size of each server's disk, a sparse file (default 8G, at least 1G)"},
    {"memory", 0, "SIZE", "memory budget of each server (default 512M, at least 64M)"},
    {"encrypt", 0, NULL, "encrypt all that the disks hold"},
    DEMO_DIR,
    {"mount", 0, "PATH", "where to mount (default where it was before, or DIR/mnt)"},
    {"no-mount", 0, NULL, "do not mount: for machines without FUSE"},
    OPTIONS_END,
};
static const struct command_option demo_kill_options[] = {
    {"signal", 0, "NAME", "KILL (default), STOP, CONT or TERM"}, DEMO_DIR, OPTIONS_END};
static const struct command_option demo_start_options[] = {DEMO_DIR, OPTIONS_END};
static const struct command_option demo_down_options[] = {
    {"wipe", 0, NULL, "also remove the cluster's files"}, DEMO_DIR, OPTIONS_END};
static const struct command_option status_options[] = {
    {"json", 0, NULL, "for programs"}, SESSION_OPTIONS, OPTIONS_END};
static const struct command_option doctor_nfs_options[] = {
    EXPORT_KEYS_OPTION,
    {"listen", 0, "HOST:PORT", "where the gateway serves (default [::]:2049)"},
    {"portmap", 0, "auto|off|PORT", "where the portmapper is (default auto: port 111)"},
    {"keytab", 0, "FILE", "the gateway's keys for Kerberos"},
    {"json", 0, NULL, "for programs"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option stats_options[] = {
    {"for", 0, "TIME", "watch for so long (10s, 1m), and count only what happens meanwhile"},
    {"node", 0, "N", "of this server alone"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option top_options[] = {
    {"every", 0, "TIME", "how long each round counts, 100ms to 5s (default 2s)"},
    {"rounds", 0, "N", "end after so many (default: 1; on a terminal, go on until Ctrl-C)"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option trace_options[] = {
    {"for", 0, "TIME", "end after this time (default: go on until Ctrl-C)"},
    {"json", 0, NULL, "for programs: one object a line"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option explain_options[] = {{"json", 0, NULL, "for programs"},
                                                        OPTIONS_END};
static const struct command_option fsck_options[] = {
    {"data", 0, NULL, "read all data and verify its checksums: takes as long as that takes"},
    {"memory", 0, "SIZE", "how much to use (default 512M or more); less means more passes"},
    {"json", 0, NULL, "for programs"},
    DEMO_DIR,
    OPTIONS_END,
};
#define READABLE_DATA                                                                              \
    {"readable-data", 0, NULL,                                                                     \
     "file data is not encrypted on the network, only protected against changes: faster, "         \
     "for networks where nobody listens"}
#define ENCRYPT                                                                                    \
    {"encrypt", 0, NULL,                                                                           \
     "encrypt all that the disk holds; so do the servers that join later. The disk "               \
     "cannot be read without a file that is named then: keep a copy of it"}
static const struct command_option device_format_options[] = {
    {"authority", 0, "FILE",
     "the new cluster's authority, the same on every server (made by claudefs key authority)"},
    {"node", 0, "N", "which server this disk is for, from 1"},
    {"nodes", 0, "ADDR,...", "HOST:PORT of all servers, in the same order everywhere"},
    {"copies", 0, "N", "copies of everything, 1 to 5 (default 3)"},
    {"grow-to", 0, "N",
     "how many servers the cluster is to have one day, if more than sixteen times as many as it "
     "starts with; at most 64 times"},
    {"reactors", 0, "N", "how many share the disk, each with a part (default: by cores and size)"},
    {"size", 0, "SIZE", "make a file of this size where there is none"},
    {"force", 0, NULL, "overwrite what is on it"},
    ENCRYPT,
    READABLE_DATA,
    OPTIONS_END,
};
static const struct command_option device_check_options[] = {
    {"no-data", 0, NULL, "leave out the checksums of data"},
    {"memory", 0, "SIZE", "memory to use (default 256M); the journal's replay comes on top"},
    OPTIONS_END,
};
static const struct command_option device_dump_options[] = {
    {"rows", 0, NULL, "every row of the table too"},
    {"memory", 0, "SIZE", "memory to use (default 256M); the journal's replay comes on top"},
    OPTIONS_END,
};
static const struct command_option snapshot_restore_options[] = {
    {"dry-run", 0, NULL, "change nothing; show what has changed since, as snapshot diff does"},
    SESSION_OPTIONS,
    OPTIONS_END};
static const struct command_option mount_options[] = {
    {"options", 'o', "LIST", "mount options, separated by commas"},
    {"fstab", 0, NULL,
     "also mount at each boot: make PATH, and add or replace its line in /etc/fstab"},
    {"show", 0, "PATH", "mount nothing; print what is in force at the mount that PATH lies in"},
    {"foreground", 'f', NULL, "do not go to the background"},
    {"log", 0, "PATH", "write the log there (default: only its problems, to syslog)"},
    {"pid-file", 0, "PATH", "write the background process's number and start time there"},
    {"source", 0, "TEXT", "what mount(8) and df show (default claudefs:ADDR,...)"},
    {"ready-fd", 0, "FD", "with --foreground: write \"ok\" to this pipe once it is usable"},
    {"keeper", 0, "FDS", "how a mount starts its own daemons: what the last one has left"},
    {"servers-fd", 0, "FD", "with --keeper: the servers that the last daemon knew"},
    {"cache-fd", 0, "FD", "with --keeper: the cache_dir, wherever it is by now"},
    {"kept-fd", 0, "FD", "with --keeper: its file of writes that are not sent"},
    {"keeper-stays", 0, NULL, "with --keeper: do not end before servers have all writes"},
    OPTIONS_END,
};
static const struct command_option umount_options[] = {
    {"force", 0, NULL, "also while files are open, or writes are not sent yet"}, OPTIONS_END};
static const struct command_option unsent_options[] = {
    {"wait", 0, "TIME", "first wait until all is sent, for so long at most"},
    {"give-up", 0, NULL, "then end the keepers that stay, which loses their writes"},
    OPTIONS_END};
static const struct command_option run_options[] = {
    {"stats", 0, NULL, "each process says at its end what was served, and how"}, OPTIONS_END};
static const struct command_option ls_options[] = {
    {"long", 'l', NULL, "mode, links, owner, size and time too"}, SESSION_OPTIONS, OPTIONS_END};
static const struct command_option info_options[] = {
    {"offset", 0, "SIZE", "begin at this byte of the file"},
    {"bytes", 0, "SIZE", "show so much of it (default 256M)"},
    {"json", 0, NULL, "for programs"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option recursive_options[] = {
    {"recursive", 'r', NULL, "directories with all they hold"}, SESSION_OPTIONS, OPTIONS_END};
static const struct command_option volume_remove_options[] = {
    {"recursive", 'r', NULL, "with all its files, also immutable ones; not with volumes in it"},
    SESSION_OPTIONS,
    OPTIONS_END};
static const struct command_option import_options[] = {
    {"jobs", 'j', "N", "files, or pieces of large files, at the same time (default 16)"},
    {"delete", 0, NULL, "remove from PATH what the source does not have"},
    OBJECT_OPTIONS,
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option mkdir_options[] = {
    {"parents", 'p', NULL, "make missing parents too; no error if it exists"},
    SESSION_OPTIONS,
    OPTIONS_END,
};
static const struct command_option session_options[] = {SESSION_OPTIONS, OPTIONS_END};
static const struct command_option quota_options[] = {QUOTA_OPTIONS, SESSION_OPTIONS, OPTIONS_END};

static const struct command_option init_options[] = {SERVE_OPTIONS, CLASS_OPTION,  RACK_OPTION,
                                                     ENCRYPT,       READABLE_DATA, OPTIONS_END};
static const struct command_option join_options[] = {SERVE_OPTIONS, CLASS_OPTION, RACK_OPTION,
                                                     ENCRYPT_OWN, OPTIONS_END};
static const struct command_option device_add_options[] = {SERVE_OPTIONS, CLASS_OPTION, ENCRYPT_OWN,
                                                           OPTIONS_END};

static const struct command_option device_replace_options[] = {
    {"dir", 0, "DIR", "what the server keeps (default /var/lib/claudefs, or ~/.claudefs/server)"},
    {"cluster", 0, "ADDR,...", "servers that are up (default: those that this machine knows)"},
    {"size", 0, "SIZE", "make NEW a file of this size"},
    {"force", 0, NULL, "overwrite what is on NEW"},
    {"accept-loss", 0, NULL, "files of mirror:1 volumes with data on OLD give EIO from now on"},
    {"class", 0, "CLASS", "fast or dense (default: as the old disk)"},
    ENCRYPT_OWN,
    OPTIONS_END,
};

static const struct command_option uninstall_options[] = {
    {"dir", 0, "DIR", "only the server in DIR, and no mounts or keys"},
    {"cluster", 0, "ADDR,...", "other servers of its cluster, if it does not run any more"},
    {"dry-run", 0, NULL, "change nothing; show what would go"},
    {"yes", 0, NULL, "do not ask"},
    {"force", 0, NULL, "also if the cluster loses copies, or files"},
    OPTIONS_END,
};

static const struct command_option bucket_add_options[] = {
    {"bucket", 0, "BUCKET", "the bucket's name in the store (default: NAME)"},
    {"backup", 0, "TIME",
     "how often all metadata go there, or off (default: 5m). Only the first such bucket gets them"},
    OBJECT_OPTIONS,
    SESSION_OPTIONS,
    OPTIONS_END,
};

static const struct command_option bucket_restore_options[] = {
    {"bucket", 0, "BUCKET", "the bucket's name in the store"},
    {"key", 0, "FILE", "has what claudefs bucket key has printed; mode 0600"},
    OBJECT_OPTIONS,
    {"claim", 0, NULL, "the old cluster is gone for good: write to its buckets at once"},
    {"copies", 0, "N", "of a demo: copies of everything (default: as before)"},
    SERVE_OPTIONS,
    CLASS_OPTION,
    RACK_OPTION,
    ENCRYPT,
    READABLE_DATA,
    {"nodes", 0, "N", "of a demo: how many servers (default 3)"},
    {"reactors", 0, "N", "of a demo: threads of each server"},
    {"mount", 0, "PATH", "of a demo: where to mount (default DIR/mnt)"},
    {"no-mount", 0, NULL, "of a demo: do not mount"},
    OPTIONS_END,
};

static const struct command_option warmup_options[] = {
    {"from-file", 0, "LIST", "a local file with more paths, one on each line"},
    SESSION_OPTIONS,
    OPTIONS_END,
};

static const struct command_option volume_options[] = {VOLUME_OPTIONS, SESSION_OPTIONS,
                                                       OPTIONS_END};
static const struct command_option key_add_options[] = {
    {"admin", 0, NULL, "its owner may change the cluster, too"},
    KEY_RIGHTS_OPTIONS,
    SESSION_OPTIONS,
    OPTIONS_END,
};

static const struct command_option export_add_options[] = {
    EXPORT_OPTIONS,
    EXPORT_KEYS_OPTION,
    SESSION_OPTIONS,
    OPTIONS_END,
};

static const struct command_option export_keys_options[] = {
    EXPORT_KEYS_OPTION,
    SESSION_OPTIONS,
    OPTIONS_END,
};

static const struct command_option node_drain_options[] = {
    {"wait", 0, NULL, "return when nothing depends on it any more"},
    {"undo", 0, NULL, "use it again"},
    SESSION_OPTIONS,
    OPTIONS_END,
};

/* file_path.c */
#define PATH_MEANS                                                                                 \
    "PATH is a path on a mount, as /mnt/cfs/home, or in the cluster, as /home. What lies on a "    \
    "mount\n"                                                                                      \
    "means what is there. cfs:/home is always in the cluster."

static const struct command commands[] = {
    {"demo up", "", "Start a cluster on this machine, mount it, say what to try",
     "Servers are processes on loopback ports, their disks sparse files under DIR. A cluster that\n"
     "was put down is started again as it was.",
     "claudefs demo up --nodes 3 --copies 2", demo_up_options, 0, 0, command_demo_up},
    {"demo kill", "N", "Send a signal to one of the servers", NULL,
     "claudefs demo kill 2 --signal STOP", demo_kill_options, 1, 1, command_demo_kill},
    {"demo start", "N", "Start a server that was killed", NULL, "claudefs demo start 2",
     demo_start_options, 1, 1, command_demo_start},
    {"demo add", "", "Start a further server; its share of the data moves there", NULL,
     "claudefs demo add", demo_start_options, 0, 0, command_demo_add},
    {"demo down", "", "Unmount and stop all servers", NULL, "claudefs demo down --wipe",
     demo_down_options, 0, 0, command_demo_down},
    {"init", "[DEVICE]", "Make a cluster whose first server is this machine",
     "The server runs in the background. It keeps its data on DEVICE, else on the largest disk of\n"
     "this machine that is blank and that nobody uses, else in a file (--dir). It refuses a file\n"
     "with any data, and a disk with a known signature or data in one of 16 samples of 1 MiB.\n"
     "If systemd runs and ClaudeFS is installed, the server is a service, and starts at boot.",
     "claudefs init /dev/nvme1n1", init_options, 0, 1, command_init},
    {"join", "TOKEN [DEVICE]", "Make this machine a server of a cluster that runs",
     "claudefs node add prints a token for ten minutes. TOKEN - reads it from standard input.\n"
     "TOKEN@NAME finds the cluster by any server's address, by SRV records, or by an https list.",
     "claudefs join cfs1.TOKEN /dev/nvme1n1", join_options, 1, 2, command_join},
    {"uninstall", "", "Remove this machine's server, its data, mounts and keys",
     "It shows what will go, and asks. It refuses a server that its cluster still needs: drain it\n"
     "first (claudefs node drain). A drained one leaves the cluster, and its disks are erased.\n"
     "Services, the keys of an NFS gateway and lines of /etc/fstab go, too. The programs stay.",
     "claudefs uninstall --dry-run", uninstall_options, 0, 0, command_uninstall},
    {"status", "", "Show the health of a cluster",
     "The exit code is 0 (ok), 1 (warn: works, but something is to be looked at) or 2 (error).",
     "claudefs status --json", status_options, 0, 0, command_status},
    {"stats", "[PATH]", "Show the figures of the servers, or of a mount",
     "These are the figures of /metrics: how long each operation takes, bytes, queues and lag.\n"
     "Without PATH they are those of all servers together, since each started. With PATH they are\n"
     "those of the mount there. Figures that are zero are left out.",
     "claudefs stats --for 10s", stats_options, 0, 1, command_stats},
    {"top", "", "Show which mounts, users and operations keep the servers busy",
     "Each list begins with those whose requests took the servers longest. Only what reaches the\n"
     "servers counts. Servers of file data know no users, so bytes are told by mount. It needs an\n"
     "admin's key.",
     "claudefs top --every 5s", top_options, 0, 0, command_top},
    {"trace", "PATH", "Follow what all mounts do to a file, or below a directory",
     "Each line is a request that a server has answered. What a mount answers from its cache is\n"
     "not shown. Requests through an open file name no user. It needs an admin's key.",
     "claudefs trace /mnt/cfs/home/anna", trace_options, 1, 1, command_trace},
    {"doctor nfs", "", "Check the NFS gateway of this machine, and say how to fix it",
     "It checks the gateway's keys, the exports, who has the ports, and the keytab. Give it the\n"
     "options that the gateway has. It changes nothing. Exit codes are as those of doctor.",
     "claudefs doctor nfs", doctor_nfs_options, 0, 0, command_doctor_nfs},
    {"doctor", "[DEVICE...]", "Check this machine and its network, and say how to fix them",
     "It checks the kernel, io_uring, FUSE, limits, clocks, disks, ports and the MTU. It changes\n"
     "nothing, and needs no cluster. Each DEVICE is checked as a disk for init or join.\n"
     "The exit code is 0 (ok), 1 (warn: works for now) or 2 (error: something cannot work).",
     "claudefs doctor --cluster 10.0.0.1:7400", status_options, 0, -1, command_doctor},
    {"explain", "[CODE]", "Say what a code means, its effect, and what to do",
     "Codes stand in claudefs status, in the messages of failed commands, and in logs: the word\n"
     "behind warn or error, and the value of error=. Without CODE, all are listed.",
     "claudefs explain node-down", explain_options, 0, 1, command_explain},
    {"support bundle", "[FILE]", "Put all that a helper needs into one archive",
     "The tar archive has the status, the doctor's findings, versions, settings, and the last 4 "
     "MiB\n"
     "of each log on this machine. It has no key, token or credential. It does name files, users\n"
     "and addresses. The command also works while the cluster is down.",
     "claudefs support bundle", session_options, 0, 1, command_support_bundle},
    {"node list", "", "List the servers with what they hold", NULL, "claudefs node list",
     session_options, 0, 0, command_node_list},
    {"node add", "", "Say how a further server joins: makes its token", NULL, "claudefs node add",
     session_options, 0, 0, command_node_add},
    {"node drain", "N", "Move everything off a server, under load",
     "N is an id or a name of claudefs node list. Each copy is dropped only when its successor is\n"
     "complete. A drained server can be stopped and removed. HOST:PORT instead of N is for one of\n"
     "its further disks alone (claudefs device add).",
     "claudefs node drain 2 --wait", node_drain_options, 1, 1, command_node_drain},
    {"node remove", "N", "Take a server out of the cluster for good",
     "One that is drained, or dead: its copies are then made elsewhere at once. It cannot come\n"
     "back; its disk can join again as a new server. HOST:PORT instead of N is for one of its\n"
     "further disks alone. It is refused if fewer servers than copies would be left.",
     "claudefs node remove 2", session_options, 1, 1, command_node_remove},
    {"copies raise", "N", "Give the cluster more copies of everything",
     "N is up to 5, and so many servers must be up. It holds for all metadata, and for the files\n"
     "of volumes without a redundancy of their own: these take more room, and each write waits\n"
     "for N servers. With 4 or 5 copies, up to 7 or 9 servers keep the map. The copies are made "
     "in\n"
     "the background. The number cannot be lowered again.",
     "claudefs copies raise 5", session_options, 1, 1, command_copies_raise},
    {"upgrade status", "", "Show which versions run, and the next step of an upgrade", NULL,
     "claudefs upgrade status", status_options, 0, 0, command_upgrade_status},
    {"upgrade finalize", "", "End an upgrade: use the new formats",
     "All servers must be up with the new version. Afterwards the old one cannot run a server.",
     "claudefs upgrade finalize", session_options, 0, 0, command_upgrade_finalize},
    {"job ls", "", "Show the background work, and what is paused or limited",
     "DONE counts from each server's start. LEFT is ? where servers do not count it.",
     "claudefs job ls", status_options, 0, 0, command_job_list},
    {"job pause", "JOB", "Stop a kind of background work on all servers",
     "JOB is rebuild, rebalance, pack, scrub, tier or copies. Steps that have begun are "
     "completed,\n"
     "such as the copy of one group. The pause survives restarts, and claudefs status warns of "
     "it.\n"
     "Damage that is found is repaired in any case, and servers that return catch up.",
     "claudefs job pause rebuild", session_options, 1, 1, command_job_pause},
    {"job resume", "JOB", "Let paused background work go on", NULL, "claudefs job resume rebuild",
     session_options, 1, 1, command_job_resume},
    {"job cancel", "JOB", "End the present round of the scrub, or all drains",
     "scrub: the next round begins at its usual time, where this one has stopped. rebalance: "
     "servers\n"
     "and disks that are still draining are used again. Other jobs would begin again at once:\n"
     "for them, the command says why, and how to end their cause.",
     "claudefs job cancel scrub", session_options, 1, 1, command_job_cancel},
    {"job rate", "JOB SIZE|none", "Limit the bytes a second of a kind of background work",
     "The limit holds for each reactor of each server, on average, and is rounded down to MiB.\n"
     "It only slows work: claudefsd --scrub-rate still holds. For the tier, see bucket add.",
     "claudefs job rate rebalance 50M", session_options, 2, 2, command_job_rate},
    {"group skip", "GROUP RECORD", "Let a halted group go on without a record",
     "A group halts where none of its copies can apply the next record; claudefs status names "
     "both.\n"
     "It then goes on without this record and those behind it, none of which was acknowledged. "
     "Try\n"
     "a restart of its servers first, and report the case: it is a bug or damage.",
     "claudefs group skip 12 3456", session_options, 2, 2, command_group_skip},
    {"key authority", "FILE", "Make the authority of a new cluster",
     "It signs the keys by which everybody in the cluster proves who he is. You get a key of your\n"
     "own, which lets you mount and administer the cluster.",
     "claudefs key authority cluster.authority", NULL, 1, 1, command_key_authority},
    {"key add", "NAME FILE", "Give out a key, by which somebody can mount the cluster",
     "FILE is made with mode 0600. Who has it can mount until the key is revoked or expires. "
     "Servers\n"
     "see to its limits, whatever its owner runs. They cannot be changed: give out another key.\n"
     "\n"
     "--squash is as root_squash and all_squash of NFS. --idmap says which numbers of the mount, "
     "from\n"
     "INSIDE on, are which in the cluster, as in /proc/PID/uid_map. All others own nothing there, "
     "and\n"
     "show as 65534.",
     "claudefs key add lab laptop.key --squash root --expires 365d", key_add_options, 2, 2,
     command_key_add},
    {"key ls", "", "Show the keys that were given out, and which were revoked",
     "The key that the cluster was made with is shown only after it was revoked. When the list is "
     "full, revoked keys for mounting leave it. They stay revoked.",
     "claudefs key ls", session_options, 0, 0, command_key_list},
    {"key revoke", "NAME|NUMBER", "Take a key back",
     "Servers close the connections of its owner within a second or so. Every key has a number:\n"
     "openssl x509 -noout -subject -in FILE.key shows it.",
     "claudefs key revoke lab", session_options, 1, 1, command_key_revoke},
    {"export add", "NAME", "Let clients of NFS mount the cluster, or a volume",
     "An export is a key for mounting, which gateways (claudefs-nfs) use for their clients. The\n"
     "command puts it into the gateway's folder. For more gateways, copy that folder. The first\n"
     "export also makes the volume /.gateways and the key nfs-gateways.\n"
     "With --sec sys, each machine of --clients is believed when it says who its users are.\n"
     "An export cannot be changed: remove it, and add it again.",
     "claudefs export add home --volume /home --clients 10.0.0.0/24", export_add_options, 1, 1,
     command_export_add},
    {"export ls", "", "Show the exports", NULL, "claudefs export ls", session_options, 0, 0,
     command_export_list},
    {"export remove", "NAME", "End an export",
     "Its key is taken back, so no gateway serves it any more. Its files stay.",
     "claudefs export remove home", export_keys_options, 1, 1, command_export_remove},
    {"bucket add", "NAME", "Add a bucket of an S3 store, for data that flash has no room for",
     "The bucket must exist. The command tries it with a small object. Only servers can read the\n"
     "credentials afterwards. To change credentials or limits, repeat the command with new ones.\n"
     "The limits hold for each reactor's background work, not for the reads of programs.\n"
     "A volume uses the bucket after: claudefs volume set PATH tier=NAME",
     "claudefs bucket add cold --endpoint https://s3.example.com --bucket cfs --credentials s3.ini",
     bucket_add_options, 1, 1, command_bucket_add},
    {"bucket ls", "", "Show the buckets", NULL, "claudefs bucket ls", session_options, 0, 0,
     command_bucket_list},
    {"bucket key", "NAME", "Print the key that encrypts a bucket's blobs",
     "Nobody can read the blobs without it. It takes an admin's key.", "claudefs bucket key cold",
     session_options, 1, 1, command_bucket_key},
    {"bucket claim", "", "Let a restored cluster write to its buckets",
     "The old cluster must never run again: each would delete blobs that the other one needs.",
     "claudefs bucket claim", session_options, 0, 0, command_bucket_claim},
    {"restore", "[DEVICE]", "Make a new cluster from the backup in a bucket",
     "This machine becomes the first server, as with claudefs init; others join afterwards.\n"
     "With --dir alone, without DEVICE and --listen, it makes a demo cluster there.\n"
     "All names, snapshots and volumes come back. Data are fetched as they are read.\n"
     "The command says how old the state is, and names files whose data had not been uploaded.\n"
     "It changes nothing in the bucket, so you can try it beside a cluster that lives.",
     "claudefs restore --endpoint https://s3.example.com --bucket cfs --credentials s3.ini --key "
     "cold.key",
     bucket_restore_options, 0, 1, command_restore},
    {"tier backup", "", "Send all metadata to the bucket now",
     "The servers do that every few minutes by themselves. The command waits for it.",
     "claudefs tier backup", session_options, 0, 0, command_tier_backup},
    {"tier check", "", "Check that the buckets have all blobs that the cluster needs",
     "Servers read and verify the end of each blob. The exit code is 65 if one is missing or "
     "damaged.",
     "claudefs tier check", session_options, 0, 0, command_tier_check},
    {"warmup", "[PATH...]", "Bring files and directories back from the bucket to flash",
     "The command waits for that. They leave again by their volume's evict= rule, as the newest "
     "data.\n"
     "It takes an admin's key.",
     "claudefs warmup /data/run7", warmup_options, 0, -1, command_warmup},
    {"volume create", "PATH", "Make a volume: a directory with policies and keys of its own",
     PATH_MEANS "\n"
                "The directory is made, or is there and empty. Files are not\n"
                "linked or moved across its border, but copied, as between two disks.",
     "claudefs volume create /home", volume_options, 1, 1, command_volume_create},
    {"volume set", "PATH [SETTING...]", "Change settings of a volume",
     "redundancy=K+M: packed files lie in K parts with data and M with parity, each on another "
     "server. 4+2\n"
     "takes half as much again as the files have, and any two servers can be lost. What is not "
     "packed has M+1\n"
     "copies, and survives as much. K is 2 to 32, M is 1 to 4. There must be K+M servers, and one "
     "more leaves\n"
     "a place to rebuild what a lost one had: 4+2 from 7 servers on, 8+2 from 11.\n"
     "redundancy=mirror:N: N copies of everything, packed or not. Files move in the background, "
     "while programs\n"
     "use them.\n"
     "M of 3 or 4, and mirror:4 or 5, need a cluster with M+1 copies (claudefs copies raise)\n"
     "and 2M+1 servers: the names of files and the map must survive as many losses.\n"
     "pack_after=TIME: files that have not changed for so long are packed: after a day (1d) if "
     "nothing was said.\n"
     "pack_after=never: none are from now on, and those that are stay so until they are written "
     "to.\n"
     "compress=lz4, zstd or off: how packed files are compressed; off if nothing was said.\n"
     "compress=auto: lz4 while they are warm, and zstd after 7 times pack_after more.\n"
     "dedup=on: packed files with equal bytes are kept once, also those of other volumes that have "
     "it on. It\n"
     "costs a hash of all that is packed. Who may write to such a volume can find out, by what his "
     "files take,\n"
     "whether somebody has the same bytes there.\n"
     "tier=NAME: packed files also go to that bucket, encrypted, and by default compressed by "
     "zstd.\n"
     "tier=off brings them back, as far as flash has room.\n"
     "upload=now or after:TIME: when files go there after their last change (default: after:1d).\n"
     "evict=space:N% or after:TIME: uploaded files leave flash when it is that full (default:\n"
     "space:80%), or so long after they were packed. Both happen earlier if flash is nearly full.\n"
     "These seven hold in volumes inside it, too, unless something else was set for them; =inherit "
     "ends that.\n"
     "If nobody has chosen a redundancy, files have as many copies as the cluster, and are packed "
     "as "
     "4+2 from 7\n"
     "servers on, as 8+2 from 11. With 2 copies it is 4+1 from 6 on, and 8+1 from 10.\n"
     "trash=TIME or trash=off: for how long removed files can be restored, as 24h or 7d. The "
     "oldest go earlier when\n"
     "room is short. Volumes inside it have a setting of their own.\n"
     "retain=DATE or retain=TIME: before that day (2027-06-30), or for so long (90d), nothing in "
     "the\n"
     "volume can be changed or removed by anybody, root included. Nor can its snapshots be "
     "removed. "
     "The\n"
     "date can only be set to a later one. It can be 30 years ahead.\n"
     "send=WAY and locks=HOW are the same as the options. They hold on both sites, and in volumes\n"
     "inside it. With send=off, each site has its own files there.",
     "claudefs volume set /home redundancy=4+2 pack_after=10m compress=zstd", volume_options, 1, 12,
     command_volume_set},
    {"volume ls", "[PATH]", "Show the volumes, or one and those inside it",
     "PACKED: after which time files are packed, how they are compressed, and whether equal ones "
     "are kept once.",
     "claudefs volume ls", status_options, 0, 1, command_volume_list},
    {"volume rm", "PATH", "Remove a volume",
     "It must be empty, or you say --recursive. Remove its snapshots first, also those that its\n"
     "schedule or a restore has taken. A snapshot that a clone began with goes after the clone.\n"
     "What the volume has in its trash is deleted at once.",
     "claudefs volume rm /home", volume_remove_options, 1, 1, command_volume_remove},
#include "cmd/site_table.h"
    {"quota ls", "PATH", "Show what everybody has in a volume, and may have",
     PATH_MEANS
     "\n"
     "Any path in the volume will do. Root sees all, others what is theirs. Bytes are counted in "
     "whole\n"
     "blocks, holes included. Files that are open for writing count a little more.",
     "claudefs quota ls /home", session_options, 1, 1, command_quota_list},
    {"quota set", "PATH [bytes=SIZE|none] [files=N|none] | PATH default",
     "Limit what a volume, a user, a group or a project may have",
     "PATH is any path in the volume. Without --user, --group or --project, the limit is for all "
     "that\n"
     "is in it. Who exceeds a limit gets the error \"Disk quota exceeded\". default: what is set "
     "for\n"
     "all others holds, or nothing.",
     "claudefs quota set /home --user all bytes=10G files=100k", quota_options, 2, 3,
     command_quota_set},
    {"quota project", "PATH N", "Count a directory and all below it as a project",
     "What is made there later is of the project, too. Files of other projects are copied there, "
     "and not\n"
     "moved. N is any number; 0: none.",
     "claudefs quota project /home/shared 7", session_options, 2, 2, command_quota_project},
    {"quota", "PATH", "Show what you have in a volume, and may have",
     "The volume, the project of PATH, you and your group; or whom an option names.",
     "claudefs quota /home", quota_options, 1, 1, command_quota},
    {"trash ls", "PATH", "Show what was removed in a directory or below it",
     PATH_MEANS
     "\n"
     "It may have been removed itself. Shown are when, by which user, how many bytes, and the "
     "path. You "
     "see\n"
     "your own files, root sees all. Volumes have a trash after: claudefs volume set PATH "
     "trash=24h",
     "claudefs trash ls /home/anna", session_options, 1, 1, command_trash_list},
    {"trash restore", "PATH [NEWPATH]", "Bring back what was removed",
     "If there were several files of that path, the newest comes back; call it again, with "
     "another\n"
     "NEWPATH, for the one before. With a directory comes all that was removed below it, the "
     "newest\n"
     "of each name. If the directory is there, only what is not there now comes back.",
     "claudefs trash restore /home/anna/thesis", session_options, 1, 2, command_trash_restore},
    {"snapshot create", "PATH NAME",
     "Keep a volume as it is now, to be read in PATH/.snapshots/NAME",
     PATH_MEANS
     "\n"
     "A volume begins there, or it is /, for all that is in no other one. It takes "
     "a\n"
     "moment, whatever the volume's size, and then as much space as is overwritten or removed. "
     "All\n"
     "servers have it as of the same moment. What programs have stored into mapped files and not\n"
     "synced (msync) may be missing.",
     "claudefs snapshot create /home monday", session_options, 2, 2, command_snapshot_create},
    {"snapshot ls", "PATH", "Show the snapshots of a volume", NULL, "claudefs snapshot ls /home",
     status_options, 1, 1, command_snapshot_list},
    {"snapshot diff", "PATH NAME [LATER]", "Show what has changed since a snapshot",
     "Up to a later snapshot, or now. The lines begin with + for a new path, - for one that has\n"
     "gone, R for one that was moved, and M where bytes or attributes are others. It takes as "
     "long\n"
     "as there are changes, whatever the volume's size.",
     "claudefs snapshot diff /home monday", session_options, 2, 3, command_snapshot_diff},
    {"snapshot restore", "PATH NAME",
     "Make a volume, or something in it, what it was in a snapshot",
     "PATH is a volume, or a directory or file in one. Names, bytes and attributes become what "
     "they\n"
     "were, and what was made since goes. Files that are still there stay the same inodes, so "
     "programs\n"
     "that have them open go on. For a whole volume it takes as long as there are changes.\n"
     "Before that it takes a snapshot, before-restore-DATE, by which the restore can be undone. If "
     "it\n"
     "is stopped, repeat it. Programs see one change after the other: stop those that would mind.",
     "claudefs snapshot restore /home monday", snapshot_restore_options, 2, 2,
     command_snapshot_restore},
    {"snapshot schedule", "PATH [SCHEDULE]", "Have snapshots taken by themselves",
     "SCHEDULE says how many to keep of each period: hourly=24,daily=7,weekly=4,monthly=12, or "
     "less\n"
     "of it, or off. Without one, the present one is shown. The first snapshots are taken at "
     "once,\n"
     "then in the first minute of each period, in UTC. When there are more, the oldest is "
     "removed.\n"
     "Snapshots that were taken by hand stay.",
     "claudefs snapshot schedule /home hourly=24,daily=7", session_options, 1, 2,
     command_snapshot_schedule},
    {"snapshot clone", "PATH NAME NEWPATH", "Make a volume that begins as a snapshot",
     "NEWPATH is a new directory, or an empty one. The clone is there at once, whatever the "
     "volume's\n"
     "size, and can be changed. What is done in it does not touch the volume, nor the other way\n"
     "round. Directories and files are filled when somebody first looks into them. The snapshot\n"
     "cannot be removed before the clone.",
     "claudefs snapshot clone /home monday /home-test", session_options, 3, 3,
     command_snapshot_clone},
    {"snapshot rm", "PATH NAME", "Remove a snapshot of a volume", NULL,
     "claudefs snapshot rm /home monday", session_options, 2, 2, command_snapshot_remove},
    {"device list", "", "Show the disks of this machine, what they can and what is on them", NULL,
     "claudefs device list", NULL, 0, 0, command_device_list},
    {"device info", "DEVICE...", "Show what a disk can and what is on it",
     "A disk is a block device, an NVMe character device (/dev/ng0n1: atomic writes, placement\n"
     "handles and zones are seen only there), or a file.",
     "claudefs device info /dev/ng0n1", NULL, 1, -1, command_device_info},
    {"device format", "DEVICE", "Prepare a disk for a server of a new cluster",
     "Refuses a disk that is in use, and without --force one on which there is anything.",
     "claudefs device format /dev/ng0n1 --authority cluster.authority --node 1 --nodes "
     "10.0.0.1:7400,10.0.0.2:7400",
     device_format_options, 1, 1, command_device_format},
    {"device add", "[DEVICE]", "Give a server of this machine one more disk",
     "It gets a process of its own, which runs in the background. DEVICE is chosen as by init.\n"
     "With --class dense, packed files move there (claudefs volume set PATH pack_after=TIME).\n"
     "claudefs node drain HOST:PORT, and then node remove HOST:PORT, take it out again.",
     "claudefs device add /dev/sdb --class dense", device_add_options, 0, 1, command_device_add},
    {"device replace", "OLD NEW", "Put a new disk in the place of a dead one",
     "Run it on the server's machine. OLD is the path of the dead disk, or its HOST:PORT as\n"
     "claudefs status shows it. NEW is formatted and serves at the same address; the server keeps\n"
     "its name. What OLD held is made anew from the other servers. OLD cannot come back. This is\n"
     "refused while OLD is up, or has the last copy of something (but see --accept-loss).\n"
     "That option also gives up packed files that have no parity left.",
     "claudefs device replace /dev/nvme1n1 /dev/nvme2n1 --cluster 10.0.0.1:7400",
     device_replace_options, 2, 2, command_device_replace},
    {"device check", "DEVICE...", "Verify the store on a disk on which no server runs",
     "Tree, accounts, and the checksums of all data, in bounded memory. Nothing is written. What\n"
     "only all disks of a cluster can show is the business of claudefs fsck. The exit code is 0\n"
     "(clean), 1 (problems) or 2 (could not be checked).",
     "claudefs device check /dev/nvme0n1", device_check_options, 1, -1, command_device_check},
    {"device dump", "DEVICE", "Print what the store on a disk consists of",
     "Superblocks, journal, segments, with --rows also the table: one line for each. Nothing is\n"
     "written.",
     "claudefs device dump --rows /dev/nvme0n1", device_dump_options, 1, 1, command_device_dump},
    {"fsck", "[DISK...]", "Check the disks of a stopped cluster",
     "Name the disks of all servers (default: those of the demo). Nothing is written to them; a "
     "disk\n"
     "on which a server runs is refused. Checks each store, compares the copies of each group, "
     "and\n"
     "checks the namespace: names, inodes, link counts, data. Copies that lag are no error.\n"
     "The exit code is 0 (clean), 1 (problems) or 2 (something could not be checked).",
     "claudefs fsck /dev/nvme0n1 /dev/nvme1n1", fsck_options, 0, -1, command_fsck},
    {"mount", "ADDR[,ADDR...] PATH", "Mount a cluster",
     "Any of its servers will do as ADDR, as HOST:PORT. So will a name that has SRV records\n"
     "_claudefs._tcp, and the https address of a text that lists them. Returns when the mount is\n"
     "usable. A dead mount that is in the way is removed.\n"
     "\n"
     "Own options. io_timeout=TIME: calls that reach no server fail after that time (60s). hard:\n"
     "they wait for ever. coherence=strong (the default): what one mount has changed, all others\n"
     "see at once. coherence=cto: an open sees what was closed before; names and attributes may\n"
     "be a second old. coherence=lazy[:TIME]: they may be that old (30s).\n"
     "notimes: reads change no time. Of the overwrites of a file since another client has looked\n"
     "at it, only the first changes its times.\n"
     "nodelegate: a server makes each change of a name before the call returns. Without it, the\n"
     "mount answers by itself in directories that nobody else works in, and tells servers 5 ms "
     "later.\n"
     "root=PATH: mount that directory of the cluster, as if it were the root: a volume, for "
     "example.\n"
     "private: for the user who mounts only. log=PATH. channels=N: device descriptors (1).\n"
     "In fstab and for mount(8), which has its own \"private\", write no_allow_other.\n"
     "shared_cache=SIZE or off: for pages that claudefs run reads (a sixteenth of the memory).\n"
     "cache_dir=PATH: keep file data that were read in this local directory, also for the next\n"
     "mount. It holds writes that servers have not got, too: the next mount with it sends them.\n"
     "It serves one mount at a time, and must be closed to other users. Its parent must exist.\n"
     "cache_size=SIZE: how much file data it keeps (10G; 16M to 4T). Writes take 75 MB more.\n"
     "key=FILE: use this key, and no other. FILE begins with /.\n"
     "metrics=[HOST:]PORT or off: where /metrics is served (127.0.0.1, a free port from 17500 "
     "on).\n"
     "idmap: the mount may be mounted again with other user numbers, as containers do it.\n"
     "inode32: inode numbers of 32 bits, for old 32-bit programs, whose stat fails with EOVERFLOW "
     "else.\n"
     "Two files may then have the same number.\n"
     "own_core: the mount's process does not move to the core of a program that keeps it busy.\n"
     "\n"
     "Features of FUSE are used if the kernel has them; --show lists them. These switch them off:\n"
     "noreaddirplus, noparallel_writes, nolarge_requests, nopins, nosyncfs. Without pins, a\n"
     "removed file is lost to O_PATH and to bind mounts. Without syncfs, sync(1) does not wait\n"
     "for the servers. Two are off unless you ask for them.\n"
     "fuse_uring: requests come by io_uring. The mount then ends if its process dies.\n"
     "inc_epoch: other mounts wait less for a busy directory. Linux may then unmount what is\n"
     "mounted inside this mount.\n"
     "\n"
     "Options of mount(8). ro, noexec, sync, suid and dev do what mount(8) says. nosuid and nodev "
     "are\n"
     "the default, also with \"defaults\". mount(8) does not pass suid and dev on: use claudefs "
     "mount.\n"
     "relatime (the default), noatime and nodiratime work, too, but a remount does not change "
     "them.\n"
     "strictatime means relatime. The options for fstab are accepted: nofail, _netdev, noauto, "
     "x-*.\n"
     "With user, whoever owns PATH and has a key can mount it.\n"
     "\n"
     "/sbin/mount.claudefs, a link to claudefs, makes mount -t claudefs ADDR PATH do the same, "
     "and\n"
     "this line in /etc/fstab:\n"
     "\n"
     "10.0.0.1:7400,10.0.0.2:7400 /mnt/cfs claudefs _netdev,nofail 0 0\n"
     "\n"
     "If the process that serves the mount dies, another one goes on at once, and programs notice\n"
     "only a pause. After an upgrade of claudefs, the same happens on SIGUSR2, which goes to the\n"
     "process of --pid-file, or to all mounts: pkill -USR2 -f 'claudefs mount --[f]oreground'",
     "claudefs mount 10.0.0.1:7400 /mnt/cfs -o io_timeout=30s", mount_options, 0, 2, command_mount},
    {"umount", "PATH", "Unmount", NULL, "claudefs umount /mnt/cfs", umount_options, 1, 1,
     command_umount},
    {"unsent", "", "List the mounts of this machine that have writes to send, also ended ones",
     "After an unmount, the mount's keeper stays until servers have its writes. Root sees all\n"
     "keepers, and a user his own. Writes in a cache_dir are not counted. The exit code is 0 if\n"
     "none is listed, and else 75. A shutdown by systemd runs this with --wait 80s --give-up.",
     "claudefs unsent --wait 5m", unsent_options, 0, 0, command_unsent},
    {"run", "PROGRAM [ARGUMENT...]", "Run a program with faster small reads, writes and stats",
     "All after PROGRAM is the program's. It and its children load libclaudefs-preload.so, which\n"
     "answers frequent calls on any mount from memory that the mount shares. They get the same\n"
     "answers as without it. All else goes to the kernel. CLAUDEFS_PRELOAD_STATS=1 does what\n"
     "--stats does.",
     "claudefs run python3 train.py", run_options, 1, -1, command_run_program},
    {"ls", "cfs:/PATH...", "List directories", NULL, "claudefs ls -l cfs:/", ls_options, 1, -1,
     command_ls},
    {"stat", "cfs:/PATH...", "Show attributes", NULL, "claudefs stat cfs:/file", session_options, 1,
     -1, command_stat},
    {"info", "PATH", "Show where a file's bytes are, and who has leases on it",
     PATH_MEANS
     "\n"
     "You must have the right to read it. Bytes are inline (with the metadata), copies, a pack\n"
     "(parts with parity), a blob (only in a bucket), equal (kept once, by dedup), lost, or a "
     "hole.\n"
     "Like stat, the command makes a writer send what it has kept back.",
     "claudefs info /mnt/cfs/home/anna/thesis.pdf", info_options, 1, 1, command_info},
    {"cat", "cfs:/PATH...", "Write files to standard output", NULL, "claudefs cat cfs:/file",
     session_options, 1, -1, command_cat},
    {"cp", "SOURCE... TARGET", "Copy into, out of or within the cluster",
     "Paths in the cluster are written cfs:/path, others are local. Modes and times are kept.\n"
     "A copy with another owner loses its set-id bits. Shows progress on a terminal.",
     "claudefs cp -r /usr/include cfs:/", recursive_options, 2, -1, command_cp},
    {"import", "s3://BUCKET/PREFIX|DIRECTORY PATH", "Copy a large tree in while it is in use",
     "PATH becomes a copy of the source; files of the same name are replaced. DIRECTORY may be a\n"
     "mount of any file system. Modes, times, links, special files, extended attributes, ACLs and\n"
     "holes are kept, and owners too if root runs it. Objects become files of the caller.\n"
     "\n"
     "A file with the source's size and time is not copied again. So the same command resumes an\n"
     "import, or catches up later. It makes up to three passes, until one finds no change. Exit\n"
     "code 75 says that the source is still changing. A name that cannot be imported, such as a\n"
     "key with '..', is reported and makes the command fail after all others are imported.\n"
     "\n"
     "Without --credentials, the keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, else\n"
     "from ~/.aws/credentials, else from the machine's instance role.",
     "claudefs import /mnt/lustre/projects /mnt/cfs/projects", import_options, 2, 2,
     command_import},
    {"mv", "cfs:/SOURCE... cfs:/TARGET", "Rename", NULL, "claudefs mv cfs:/a cfs:/b",
     session_options, 2, -1, command_mv},
    {"rm", "cfs:/PATH...", "Remove files, with -r directories", NULL, "claudefs rm -r cfs:/include",
     recursive_options, 1, -1, command_rm},
    {"mkdir", "cfs:/PATH...", "Make directories", NULL, "claudefs mkdir -p cfs:/a/b/c",
     mkdir_options, 1, -1, command_mkdir},
};

int main(int argc, char **argv)
{
    process_begin();
    process_keep_name("claudefs");
    return dispatch(commands, ARRAY_COUNT(commands), argc, argv);
}
