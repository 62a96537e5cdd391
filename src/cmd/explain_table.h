/* SPDX-License-Identifier: MIT */
/* The only list of codes that ClaudeFS prints, with their explanations. No include guard: X-macro.
 *
 * KIND(code, what it means, its effect, what to do)
 * PROBLEM  a problem in claudefs status
 * EVENT    a log event of level warn or error
 * CHECK    a check of claudefs doctor
 * ERROR    a row of base/errors_table.h
 * ERRNO    an errno value that has a special meaning here
 * EXIT     an exit code of sysexits.h
 * Scripts and alerts match codes: never rename one. tools/check-codes compares this list with the
 * sources. */

#define FIX_NOTHING "Nothing, if it is rare. Else claudefs status names the cause."
#define FIX_BUG     "This is a bug. Report it, with the file that claudefs support bundle makes."
#define FIX_REPLACE                                                                                \
    "Look for errors of the disk (dmesg, smartctl -a). To replace it, first make sure that "       \
    "claudefs status shows no lost data. Then run claudefs device replace."
#define FIX_START                                                                                  \
    "Start the servers that claudefs status shows as down. If they run, look at the network: "     \
    "claudefs doctor."
#define FIX_ROOM  "Delete files or snapshots, or add room: claudefs node add, claudefs device add."
#define FIX_CLOCK "Set the clock of that machine: timedatectl set-ntp true."
#define FIX_WRITE_AGAIN                                                                            \
    "Check the files that were written last on this mount, and write them again."
#define FIX_VERSIONS "Install the version that the servers run. claudefs upgrade status shows it."
#define FIX_BUCKET                                                                                 \
    "Read the store's last error in claudefs status. Check that all servers reach the store. To "  \
    "give new credentials, repeat claudefs bucket add."
#define EFFECT_REPEATED "The request is repeated. Programs wait, and get EIO only after io_timeout."
#define EFFECT_INTERNAL "The sender takes another way by itself. Programs notice nothing."

/* ---- problems of claudefs status ---- */

PROBLEM("no-key", "You have no key that this cluster accepts.",
        "Your commands and mounts are refused. The cluster may be well.",
        "Run the command on a server as root. Or ask for a key (claudefs key add), and put it into "
        "~/.claudefs/keys with mode 0600.")
PROBLEM("no-answer", "No server answers at the known addresses.",
        "Nothing is known about the cluster. Programs on this machine wait, and get EIO after "
        "io_timeout.",
        "A machine may not know all servers: name another one with --cluster HOST:PORT. "
        "Else check the addresses, and start the servers. claudefs doctor tells a stopped server "
        "from a blocked port.")
PROBLEM("no-majority",
        "More than half of the servers that keep the map must answer, and they do not.",
        "No server gets a lease, so all work stops. Nothing that fsync has confirmed is lost.",
        "Start the servers that status names. Do not remove or format any of them. If "
        "their disks are lost, only claudefs restore from a bucket, or the other site, helps.")
PROBLEM("no-leader", "Enough servers run, and they have not elected a map leader yet.",
        "Work pauses, usually for a second or two.",
        "Wait ten seconds. If it stays, the servers cannot reach each other: run claudefs doctor "
        "on each.")
PROBLEM(
    "node-down", "A server, or one of its disks, does not serve.",
    "Other copies serve its data. After about 30 s, its copies are made anew on other servers, if "
    "there are enough.",
    "Read the end of its log, and start it again (in a demo: claudefs demo start N). If its disk "
    "has failed: claudefs device replace. If it is gone for good: claudefs node remove.")
PROBLEM("groups-degraded", "Some data have fewer complete copies than they should.",
        "Programs go on, but the data survive fewer further failures.",
        "Start the servers that are down, or add one. status shows how far the copying is. Stop no "
        "further server until it has ended.")
PROBLEM(
    "groups-unavailable", "For some data, no server with a complete copy is serving.",
    "Programs that need these data wait, and get EIO after io_timeout. The data come back with the "
    "servers.",
    "Start the servers that are down. Do not remove or format them: they may have the only copy. "
    "If a disk with data of a mirror:1 volume is dead: claudefs device replace --accept-loss.")
PROBLEM(
    "group-stuck",
    "The primary of a group cannot apply the next record of its log. The cause is damage or a bug.",
    "The group serves nobody. That record was never acknowledged.",
    "Make a claudefs support bundle. Restart the group's servers. If it halts again, run claudefs "
    "group skip GROUP RECORD, and report the case.")
PROBLEM("blocks-lost", "Some blocks fail their checksum in every copy.",
        "Reads of these blocks fail with EIO. The rest of each file can be read.",
        "Search the server's log for data-loss: it names the files. Restore them from a backup. "
        "Check the disks (dmesg, smartctl -a).")
PROBLEM("damage-unrepaired", "A server has found damage on its disk, and has not repaired it yet.",
        "Reads use another copy. That part has one good copy less.",
        "Start all servers: the repair needs another copy. If the numbers grow, the disk is "
        "failing: claudefs node drain.")
PROBLEM("clock-off", "A server's clock differs from those of the others by more than 250 ms.",
        "With three or more servers, it uses their time. With two, files may get wrong times.",
        FIX_CLOCK)
PROBLEM("device-full", "A disk has no room for new data.",
        "Writes to its groups fail with ENOSPC, even if other disks have room. If it is a dense "
        "one, packed files stay on fast disks.",
        FIX_ROOM)
PROBLEM("volume-too-wide", "A volume's redundancy needs more servers than are up.",
        "Its files cannot get that redundancy.",
        "Start or add servers. Or choose fewer parts: claudefs volume set PATH redundancy=K+M.")
PROBLEM("volume-damaged", "A volume with one copy has lost data with a disk that was replaced.",
        "Files that had data there give EIO, and so do some new files. The others can be read.",
        "Copy what can be read into a new volume, and remove the old one: claudefs volume rm -r. "
        "Or set redundancy=mirror:2, and delete the files that give EIO.")
PROBLEM("few-voters", "Too few servers keep the map for the losses that a volume is to survive.",
        "So many losses at once would stop the cluster until servers are back.",
        "Start or add servers. They become voters by themselves.")
PROBLEM("packs-unavailable", "More servers are away than some packed files have parity for.",
        "Reads of these files wait, and get EIO after io_timeout. The files come back with the "
        "servers.",
        "Start the servers that are down. Do not remove or format them. After device replace "
        "--accept-loss, the files of volumes with one copy do not come back: delete them.")
PROBLEM(
    "packs-degraded", "Parts of packed files are damaged, or on servers that are away.",
    "Reads compute the missing parts, which is slower. The files survive fewer further failures.",
    "Start the servers that are down, or wait: after 30 s the parts are made anew on others.")
PROBLEM("packs-homeless",
        "Parts of packed files are missing, or are on a server that drains. Each other server that "
        "is up has a part of the same pack already.",
        "A drain waits. Missing parts cannot be made anew, so the files survive fewer further "
        "failures.",
        "Start or add servers, or undo the drain. Or remove the lost ones, and set a redundancy "
        "with fewer parts.")
PROBLEM(
    "job-paused",
    "An administrator has paused a kind of background work. The pause survives restarts.",
    "status says what is not done. While rebuild is paused, each further failure may lose data.",
    "When the reason is gone: claudefs job resume JOB. The audit log says who has paused it.")
PROBLEM("bucket-unclaimed", "This cluster was restored from a bucket, and only reads that bucket.",
        "Nothing is uploaded, and no backup is made.",
        "If the old cluster is gone for good: claudefs bucket claim.")
PROBLEM("restore-incomplete", "Some data had not been uploaded when the old cluster was lost.",
        "Reads of the missing parts fail with EIO.",
        "Replace or remove the files that claudefs restore has named. They count for as long as a "
        "snapshot, a clone or the trash has them.")
PROBLEM("backup-overdue", "No backup of the metadata has reached the bucket for a while.",
        "A restore would bring back an older state. No blob is deleted meanwhile.",
        "Remove the cause that status names. Then run claudefs tier backup.")
PROBLEM("flash-full", "Programs write faster than data move to the bucket, and flash is full.",
        "Writers wait. They get ENOSPC after 5 minutes without progress.",
        "If the store fails, repair that first. Else raise the bucket's limits (claudefs bucket "
        "add), delete files, or add a disk.")
PROBLEM("bucket-failing", "The S3 store refuses requests, or does not answer.",
        "Uploads queue up. Reads of files that have left flash wait.", FIX_BUCKET)
PROBLEM(
    "site-down", "The line to the other site does not work.",
    "Both sites go on, and their changes wait. The longer that lasts, the more may conflict.",
    "Look at the other site, and at the network between the two. If its addresses have changed: "
    "claudefs site set --addresses. If it is gone for good: claudefs site failover. If it has gone "
    "on with a new site: "
    "save what claudefs site status --unsent names.")
PROBLEM("site-refused",
        "The other site does not accept this one any more: it has replaced or forgotten it.",
        "Nothing travels any more. What this site had not sent, and all that is written here now, "
        "is only here.",
        "Copy what claudefs site status --unsent names to the other site. Then end the bond here: "
        "claudefs site forget --force. "
        "If another cluster answers at those addresses: claudefs site set --addresses.")
PROBLEM("site-unknown", "Servers of this site did not say in time what the other site lacks.",
        "Lag and conflicts are not known. Changes may travel all the same.",
        "Solve the other problems that claudefs status names. claudefs site status waits longer.")
PROBLEM("site-paused", "An administrator has paused the line between the sites.",
        "Both sites go on, and their changes wait.",
        "Run claudefs site resume on the site that has paused.")
PROBLEM("site-alone", "A site has failed over, and goes on without the other one.",
        "Changes are noted, and none travels. No other site has what is written now.",
        "On the site that has failed over: claudefs site resume if the other one is back, claudefs "
        "site invite for a new one, or claudefs site forget.")
PROBLEM("site-stuck", "This site cannot take a change of the other one.",
        "That change waits there, and is tried again.",
        "Remove the cause that is named: make room, or bring servers back. find -inum on the other "
        "site finds the file.")
PROBLEM("site-conflicts", "Both sites have changed the same things.",
        "The later changes stay. The other ones are kept in .conflicts of their volumes.",
        "Look at them with claudefs conflict ls. Restore what is wanted, and drop each one.")

/* ---- checks of claudefs doctor ---- */

CHECK("kernel", "The doctor compares the kernel's version with the oldest one that is supported.",
      "On an older kernel, servers and mounts may not start.",
      "Install the version that the doctor names, or a newer one.")
CHECK("io-uring", "The doctor makes an io_uring, by which ClaudeFS does its I/O.",
      "Without one, no server starts. Mounts and commands use epoll.",
      "The doctor says what forbids it: a sysctl, a seccomp profile or a limit.")
CHECK("devmem", "The doctor asks whether the kernel and a network card have Device Memory TCP.",
      "None. ClaudeFS checks each byte that it receives, so it does not receive into a GPU.",
      "There is nothing to repair.")
CHECK("fuse",
      "The doctor tries /dev/fuse, fusermount3 and each mount, and lists keepers that stay.",
      "Without FUSE nothing can be mounted. Servers and claudefs cp work. On a dead mount, every "
      "call fails.",
      "Run modprobe fuse, and install fuse3. Mount a dead mount again.")
CHECK("limits",
      "The doctor reads its own resource limits, and those of the servers on this machine.",
      "A server with too few descriptors refuses clients. One that exceeds another limit ends.",
      "Raise the limit by ulimit or in the service, and restart the server.")
CHECK("clocks",
      "The doctor compares this machine's clock with those of all servers, and asks whether a time "
      "service sets it.",
      "Files may get times that confuse make and backups. A server whose clock is off is outvoted "
      "only by two others.",
      FIX_CLOCK)
CHECK("devices",
      "The doctor checks that each server of this machine runs, and that its disk is there and has "
      "room. It checks named disks as init would.",
      "A server without its disk does not serve. An unfit disk is refused by init and join.",
      "Follow the doctor's fix. claudefs device list shows all disks.")
CHECK("ports",
      "The doctor connects to each port of each server, by each link. It also checks that stopped "
      "servers here could listen.",
      "Requests to a blocked port go through other servers, slowly, or fail.",
      "Open the TCP ports in all firewalls. A server has one port for each reactor, from 7400 on.")
CHECK("mtu", "The doctor sends one packet of the full size to each server.",
      "Where large packets get lost, connections open and then hang.",
      "Set the same MTU on all machines and on the switches between them.")
CHECK("nfs-keys",
      "claudefs doctor nfs reads the gateway's folder, and asks the cluster with the key in it.",
      "A gateway does not start without its key, and does not use a file that others can read.",
      "Copy the folder from another gateway, with mode 0600 for each file. The first claudefs "
      "export add makes it.")
CHECK("exports",
      "claudefs doctor nfs compares the exports of the cluster with the files of this gateway.",
      "A gateway serves an export only if it has its key, and that still counts.",
      "Copy NAME.export from where the export was added, or remove the export and add it again.")
CHECK("nfs-port", "claudefs doctor nfs calls the gateway's port, and looks who has it.",
      "Clients cannot mount, or they reach another server.",
      "Start the gateway. Stop the kernel's nfsd, or give one of them another port.")
CHECK("portmap", "claudefs doctor nfs asks the portmapper where NFS, MOUNT, NLM and NSM are.",
      "Clients of NFS 3 cannot mount, or their locks go to this machine's kernel and exclude "
      "nobody else. NFS 4 works.",
      "Do not use NFS 3 of the kernel on a gateway, neither as a client nor as a server. Restart "
      "the gateway after rpcbind.")
CHECK("keytab",
      "claudefs doctor nfs looks for a key of nfs/HOST, if an export here wants Kerberos.",
      "Without one, clients cannot mount with sec=krb5, krb5i or krb5p.",
      "Add the principal by kadmin's ktadd, and restart the gateway.")
CHECK("cluster", "The doctor asks for claudefs status, and adds a fix to each problem.",
      "That depends on the problem.",
      "Repair what the other checks have found first: it may be the cause.")

/* ---- log events of mounts and commands ---- */

EVENT("client-timeout", "No server has answered a request within io_timeout.",
      "The program got EIO. If it asked for a change, the change may still have been made.",
      FIX_START)
EVENT("client-tier", "A request needs the bucket, or room that only an upload can make.",
      "The program waits. Its call fails after five times io_timeout.", FIX_BUCKET)
EVENT("client-checksum", "A block has arrived with a wrong checksum.",
      "The block is read again. The program never gets wrong bytes.",
      "If servers report no damage, suspect the memory or the network card of this machine.")
EVENT("client-write", "The mount had accepted a write, and servers have refused it later.",
      "Those bytes are lost. The next write, fsync or close of the file fails.",
      "Explain the line's error= value, and remove that cause. Then write the file again.")
EVENT("client-step", "The mount had made a change by itself, and servers have refused it later.",
      "That change is lost, and so are those that build on it. The next fsync of its file or "
      "directory fails.",
      "If the mount was cut off, another one has changed the same name meanwhile. Else explain "
      "the line's error= value. Then repeat the work.")
EVENT("client-steps", "The mount's process has ended with changes that servers did not take.",
      "If the file system was unmounted, these changes are lost. None of them had had an fsync.",
      "See that the servers run (claudefs status). Then repeat the last moments of work.")
EVENT("client-lost", "Writes that fsync had not confirmed may be gone. The line says why.",
      "The next fsync of each such file fails with EIO. Files that are counted as forgotten do not "
      "tell.",
      FIX_WRITE_AGAIN)
EVENT("client-fsync", "All servers of a group have restarted between a write and its fsync.",
      "That fsync fails with EIO. What was written since the last one may be lost.",
      FIX_WRITE_AGAIN)
EVENT("client-mtime", "The mount could not tell servers when a file was written.",
      "The file's modification time is too old. Tools that compare times may miss the change.",
      "Run touch on the file: find MOUNT -inum $((0xINO)) finds it.")
EVENT("client-pages", "The kernel has not dropped the pages of a file in time for another mount.",
      "A program that has the file mapped may have seen old bytes for a moment.",
      "Nothing, if a server was slow or away then. Else report it, with the log.")
EVENT("client-strays", "A write or a copy has failed, and could not be cleaned up.",
      "Its bytes may appear if the file is made longer.", "Remove the file, and write it again.")
EVENT("client-lock",
      "Servers have dropped a file lock, usually because this mount was cut off for 10 s.",
      "Another program may have the lock now. The old owner gets EIO until it closes the file.",
      "Restart the program that pid= names. Look at the network: claudefs doctor.")
EVENT("client-unlock", "The mount could not tell servers that a lock has ended.",
      "Other programs wait for that lock until this mount ends.",
      "When claudefs status is ok again, unmount and mount.")
EVENT("client-reopen", "After a failover, the mount could not register an open file again.",
      "If somebody removes the file, it is deleted although it is open here.",
      "Let the program open the file again.")
EVENT("fuse-device", "/dev/fuse is missing, or this user cannot open it.", "Nothing is mounted.",
      "Run modprobe fuse, and chmod 666 /dev/fuse. Give a container the FUSE device: --device "
      "/dev/fuse.")
EVENT("fuse-mount",
      "The kernel or fusermount3 has refused the mount, or allows it for this user only.",
      "Nothing is mounted, or other users cannot enter the mount. The line says which.",
      "Mount as root, or install fuse3. To let other users in, add user_allow_other to "
      "/etc/fuse.conf.")
EVENT("fuse-init", "The kernel's FUSE protocol is too old.", "Nothing is mounted.",
      "Use a newer kernel. claudefs doctor names the oldest one that works.")
EVENT("fuse-request", "The kernel has sent a request that the mount cannot parse.",
      "The request is refused or ignored.", FIX_BUG)
EVENT("fuse-read", "The mount cannot read requests from the kernel any more.",
      "The mount ends. Programs there get ENOTCONN.", "Mount it again. dmesg may name the cause.")
EVENT("fuse-clone", "The kernel has refused a further descriptor of /dev/fuse.",
      "The mount works with fewer channels than channels= asks for.",
      "Raise the limit of open files, or leave the option out.")
EVENT(
    "fuse-uring",
    "A mount with the option fuse_uring cannot go on in another process, or got no queues.",
    "The line says whether the mount stays as it is, or ends. What programs have written is sent.",
    "Unmount, and mount again. Without the option, a mount outlives its process.")
EVENT("fuse-end", "The mount's process has ended while requests were under way.",
      "The next process takes them over. If there is none, they fail.",
      "Nothing, if somebody has unmounted or upgraded it. Else read the lines before this one.")
EVENT("fuse-keeper", "The mount's process cannot hand its descriptors to its keeper.",
      "The mount works, but will not survive the end of this process.",
      "Unmount and mount again when it suits you.")
EVENT("fuse-crash", "The mount's process has crashed three times on the same request.",
      "That request fails with EIO. The mount goes on.", FIX_BUG)
EVENT("keeper-restart", "The process that serves a mount was killed, or has crashed.",
      "The next one goes on at once. Open files stay open.",
      "After signal=9, look in dmesg for a lack of memory. Signals 6 and 11 are bugs: report them "
      "with a claudefs support bundle.")
EVENT("keeper-start", "The next process of a running mount cannot start.",
      "Programs wait. After ten seconds they lose locks, and open files without a name. The keeper "
      "keeps what was written, and tries again.",
      "Remove the cause that this line or the one before it names. If no process is allowed, end "
      "some of this user's.")
EVENT("keeper-refuse", "No process of a running mount could start for all of io_timeout.",
      "Calls fail with EIO. Open files work again when a process starts, and it sends the writes.",
      "Remove the cause that the lines keeper-start name.")
EVENT("keeper-unsent",
      "A mount has ended with writes to send. Servers do not answer, or no process can start.",
      "Its keeper stays until it says keeper-sent or mount-lost. Other mounts do not see them yet.",
      "Let it reach the servers, and remove the cause of any lines keeper-start. claudefs unsent "
      "lists it. A shutdown waits 80 s for it. SIGQUIT ends the keeper, and loses them.")
EVENT("keeper-refused", "A mount has ended with writes to send, and servers refuse its key.",
      "Its keeper stays, and sends nothing. Other mounts do not see those writes.",
      "Put a valid key into the file that the mount has used, and send SIGUSR2 to the keeper. "
      "SIGQUIT ends the keeper, and loses them.")
EVENT("keeper-version", "The newly installed program cannot take over the running mount.",
      "The mount goes on with the old version.", "Unmount and mount again to get the new one.")
EVENT("keeper-end", "The keeper has given up starting a process for its mount.",
      "The mount has ended. Files that were open there cannot be used.",
      "Remove the cause that the lines before this one name. Then mount again.")
EVENT("log-dropped", "The reader of this process's log has stood still.",
      "So many lines are missing before this one. The process has gone on.",
      "Look at what reads its standard error: the journal, a pipe or a terminal.")
EVENT("mount-cache", "A file in the mount's cache_dir cannot be made or used any more.",
      "The mount works without it. The line says what is missing then.",
      "Make room on that disk, or repair it. After a failure of the disk, unmount and empty the "
      "directory. Then mount again.")
EVENT("mount-unsent", "The mount has ended before servers had all that programs have written.",
      "Those writes lie in its cache_dir. Other mounts do not see them yet.",
      "Mount the same cluster again with that cache_dir, before others change these files.")
EVENT("mount-lost", "A mount has ended, and some of its writes will never reach the servers.",
      "What programs had written last, and not fsynced, may be lost.",
      "Write those files again. Causes are SIGQUIT, a shutdown, a killed keeper, a quota, a full "
      "cluster, or another mount that has changed the same files meanwhile.")
EVENT("client-cache",
      "The disk of the mount's cache_dir has failed, was slow, or gave wrong bytes.",
      "The mount reads from the servers instead. Programs get the right bytes.",
      "A few such lines after a crash are harmless. If they go on, check that disk.")
EVENT("mount-stop", "The mount was told to end while files were open.",
      "Calls on these files fail.", "Mount it again, and restart the programs.")
EVENT("mount-signal", "The keeper of a mount was killed.",
      "The mount sends what was written, and ends.",
      "Mount it again. To end a mount, use claudefs umount.")
EVENT("key", "A key file is not usable: others can read it, you cannot, or it holds no key.",
      "The file is ignored. Its cluster may refuse you.",
      "Make it yours, with chmod 600. If it is damaged, get a new one: claudefs key add.")
EVENT("join-key", "The server has joined, but the administrator's key could not be saved here.",
      "The server works. Commands and mounts on this machine are refused.",
      "Make a key on another server (claudefs key add --admin), and put it where file= says.")

/* ---- log events of servers: start and end ---- */

EVENT("server-start", "claudefsd cannot start with this disk and these options.",
      "This disk is not served.",
      "Follow the line's fix=, or explain its error= value. claudefs doctor checks the machine.")
EVENT("server-restart", "The server had to start anew, and could not run its own program.",
      "This disk is not served.", "Check that claudefsd is still installed, and start it.")
EVENT("server-stop", "The server could not flush everything before it stopped.",
      "At its next start, it takes the rest from the other servers.",
      "Look in dmesg for errors of the disk. Keep the other servers running until it is back.")
EVENT("node-start",
      "A target cannot start: its store does not open, or the disk is another server's.",
      "This disk is not served.",
      "Check that --disk names the right disk: names in /dev can change at boot, those in "
      "/dev/disk/by-id do not. Else explain the error= value.")
EVENT("node-slice", "A part of the disk holds another store than it was formatted with.",
      "This disk is not served.",
      "Put the disk back as it was. If it was overwritten: claudefs node remove, and join again.")
EVENT("node-listen", "This machine lacks one of the server's two addresses.",
      "Others use the second address. The server has no spare link.",
      "Bring the interface up with that address.")
EVENT("node-seeds", "The server cannot read the addresses at which it last found the cluster.",
      "It tries the addresses that it got when it was formatted.",
      "Nothing, if it joins. Else start one of the servers that it knew then.")
EVENT("node-fenced",
      "The server's disk has failed (level error), or the server was silent for longer than its "
      "lease (level warn).",
      "Other copies serve its data. The process of a failed disk stops. After a silence it starts "
      "anew "
      "and catches up.",
      "After a silence, look for swapping, a paused virtual machine or a cut link. After a "
      "failure: " FIX_REPLACE)
EVENT("node-removed", "An administrator has removed this disk or its server from the cluster.",
      "The disk's process stops. The cluster needs nothing from the disk.",
      "Disable its service. To use the disk again: claudefs join --force, with a new token.")
EVENT("node-outdated",
      "The cluster's upgrade has been finalized, and this server runs the old version.",
      "It stops. Its disk is unharmed. There is no way back to the old version.", FIX_VERSIONS)
EVENT("server-version",
      "The disk has formats that this program does not know. A newer version has "
      "written it after a finalize, or this program is more than one format level ahead.",
      "The server does not start. The disk is unharmed.", FIX_VERSIONS)
EVENT("target-run", "One of the server's reactors cannot start or go on.",
      "The disk's whole process stops.",
      "Explain the error= value. claudefs doctor checks io_uring, ports and limits.")
EVENT("target-lost", "One of the server's reactors has ended unexpectedly.",
      "The disk's whole process stops.",
      "Read the lines before this one. Then start the server again.")
EVENT("audit", "The server cannot write its audit file.", "The act stands only in the log.",
      "Make room on that file system, or let the server write the file.")
EVENT("site-conflict", "Both sites have changed the same thing before either heard of the other.",
      "The later change stays. The other one is kept or described under .conflicts of the volume.",
      "See claudefs conflict show ID. Then claudefs conflict restore ID, or drop ID.")
EVENT("site-line", "The line to the other site has failed.",
      "Both sites go on. Their changes wait, and travel when the line is back.",
      "See claudefs site status. If the other site is gone for good: claudefs site failover.")
EVENT("site-merge", "A change of the other site cannot be made here, or one of ours not be read.",
      "That file differs between the sites. It is tried again; all others go on.",
      "See claudefs site status, and claudefs explain of the error that it names.")
EVENT("conflict-hook", "The program that hears of conflicts has failed, or was not run.",
      "Nobody may have heard of some conflicts. Their reports and losers are kept all the same.",
      "See claudefs conflict ls. The program must be on all servers, their user must be allowed to "
      "run it, and it must end within 30 s with exit code 0.")

/* ---- log events of servers: network and map ---- */

EVENT("connections-refused", "The server has used up its share of file descriptors.",
      "New clients wait. Those that are connected go on.",
      "Raise the limit of open files (ulimit -Hn, LimitNOFILE=), and restart the server.")
EVENT("rpc-full", "The server has as many clients as its memory allows.",
      "New clients are refused. Connections that have shown no valid key are closed.",
      "Restart the server with a larger --memory. If you have fewer clients than that, check who "
      "is at peer=.")
EVENT("rpc-refused",
      "A peer has sent a malformed message, belongs to another cluster, or has no valid key.",
      "Its connection is closed.",
      "Find out who is at peer=. If it is your machine, check its key, its version and the "
      "addresses that it uses.")
EVENT("rpc-stalled", "A peer has stopped in the middle of a message, or reads no answers.",
      "Its connection is closed. It may connect again.",
      "If only large transfers stall, run claudefs doctor on that machine: it checks the MTU.")
EVENT("rpc-clock", "A peer's clock is more than 500 ms ahead of this server's.",
      "The server ignores the time stamps of that peer.", FIX_CLOCK)
EVENT("rpc-link", "One link to a server has failed, and its other address is used.",
      "Work goes on, without a spare link.",
      "Check the cable, the interface and the switch of that link.")
EVENT("rpc-way", "This machine cannot reach a server that others reach.",
      "Other servers pass its messages on, which is slower.",
      "Run claudefs doctor here. Check routes and firewalls between the two machines.")
EVENT("lease-fenced",
      "The cluster has declared this process dead, because it missed its heartbeats.",
      "The server starts anew and catches up.",
      "If it recurs, look for swapping, a paused virtual machine or a cut link.")
EVENT("lease-removed", "The map does not list this disk any more.", "The disk's process stops.",
      "To use the machine again: claudefs join --force, with a new token.")
EVENT("lease-refused", "The map leader finds this server's heartbeat malformed.",
      "The server gets no lease, so it does not serve.", FIX_VERSIONS)
EVENT("map-get", "A change of the map could not be applied to the local copy.",
      "The whole map is fetched instead.", FIX_NOTHING)
EVENT("map-doubt", "The map leader hears no more than half of the servers.",
      "It lets another server lead, which may hear more.", FIX_START)
EVENT("map-command", "The map leader has made a command that the map refuses.",
      "That change of the map is not made.", FIX_BUG)
EVENT("map-persist", "The server cannot write the map to its disk.",
      "It does not vote any more, so the map survives one failure less.", FIX_REPLACE)
EVENT("map-load", "The map on this server's disk cannot be read.", "This server does not start.",
      FIX_REPLACE)
EVENT("map-unsure",
      "This server's journal was damaged, so it may have forgotten changes of the map.",
      "Its vote counts only if all voters take part. That ends when it has caught up and all "
      "voters have answered. It then logs map-sure.",
      "Start the servers that are down. Stop no other voter before map-sure.")
EVENT("map-blocked",
      "The map has no leader, and this server's vote counts only if all voters take part. One line "
      "names each other voter, also those that run.",
      "The cluster serves nobody. A missing voter may be the only one that has the newest map.",
      "Start the voters that are down. If one is lost for good, start this server once with "
      "claudefsd --accept-map-loss, and remove the lost one. The last changes of the map may then "
      "be lost.")
EVENT("map-loss-accepted", "This server was started with --accept-map-loss.",
      "Its vote counts, even if it has forgotten changes of the map.",
      "Remove the lost servers, and never start them with their old disks. Take the option away "
      "again.")
EVENT("map-server", "The server cannot start its part in keeping the map.",
      "It does not vote, so the map survives one failure less.",
      "Explain the error= value, and restart the server.")

/* ---- log events of servers: groups, metadata, data ---- */

EVENT("groups-lost", "No member that is up has a complete copy of some group.",
      "The group serves nobody until another member is back.",
      "Start the servers that are down. Do not remove or format them.")
EVENT("group-halted", "This copy of a group cannot apply its next record.",
      "The copy stays as it was. A member is copied anew. If it is the primary, the group serves "
      "nobody.",
      "Look at claudefs status. If it reports group-stuck, explain that code.")
EVENT("group-skip", "An administrator has run claudefs group skip.",
      "The group goes on without some records, none of which was acknowledged.",
      "Report why the group had halted, with a claudefs support bundle.")
EVENT("group-invalid", "The map counts on a copy that is not complete on this server.",
      "This copy does not serve.",
      "Check that the server runs on its own disk, and not on an older image of it. If so, report "
      "it with a claudefs support bundle.")
EVENT("group-diverged", "This copy has applied records that the primary does not have.",
      "This copy does not serve.", FIX_BUG)
EVENT(
    "group-load", "A new primary cannot load the state of its group.",
    "The group does not serve yet.",
    "If it recurs, explain the error= value. Stop this server, so that another member takes over.")
EVENT("group-serving", "A new primary could not begin to serve.", "The group does not serve yet.",
      FIX_NOTHING)
EVENT("group-scan", "The copying of a group to another member has failed.",
      "It starts over. The group lacks that copy for longer.",
      "If it recurs, check that the server has room and stays up: claudefs status.")
EVENT("group-leave", "The server could not delete its copy of a group that has moved away.",
      "The copy takes room until the server restarts.", "Restart the server when it suits you.")
EVENT("meta-record", "A record in the log of a metadata group is malformed.",
      "The record is not applied.", FIX_BUG)
EVENT("meta-serving", "This server cannot load what it needs to serve a metadata group.",
      "Programs that need the group wait.",
      "Stop this server, so that another member takes over. Then run claudefs device check on its "
      "disk.")
EVENT("meta-orphan", "A removed file could not be deleted.", "Its room is not free yet.",
      "Explain the error= value. If it recurs while claudefs status is ok, report it.")
EVENT("snapshot-missed", "A scheduled snapshot could not be taken.", "It is tried again.",
      FIX_START)
EVENT("snapshot-silent", "Some mounts did not answer when a scheduled snapshot was taken.",
      "The snapshot may lack what their programs wrote last.",
      "Look for mounts that are stopped or cut off. If the moment matters, take another snapshot.")
EVENT("data-loss", "Blocks of a file fail their checksum in every copy.",
      "Reads of these blocks fail with EIO.",
      "Restore the file that the line names from a backup. Check the disks (dmesg, smartctl -a).")
EVENT("data-away", "More servers are away than some packed files have parity for.",
      "Reads of these files wait. The files come back with the servers.",
      "Start the servers that are down. Do not remove or format them.")
EVENT("data-cells-missing", "Servers that are up lack parts of packed files.",
      "The parts are made anew from the others.",
      "If it recurs, look for a failing disk: claudefs doctor on each server.")
EVENT("data-scrub", "The background check of all data was interrupted by an error.",
      "It goes on after a pause.", FIX_NOTHING)
EVENT("data-tier", "A request to the S3 store has failed.",
      "It is repeated. Uploads queue up, and reads of files that have left flash wait.", FIX_BUCKET)

/* ---- log events of servers: devices ---- */

EVENT("disk-full",
      "The file system that holds the server's disk file has become full (full=1), or has room "
      "again (full=0).",
      "While it is full, the server takes no new data.",
      "Make room on that file system. A disk of its own avoids this.")
EVENT("disk-unusable", "ClaudeFS does not support this kind of disk. The line says why.",
      "The disk is not opened.",
      "Use another disk, or format the namespace with blocks of 512 bytes or 4 KiB, without "
      "metadata.")
EVENT("disk-discard", "The disk could not discard its old content when it was formatted.",
      "The old content stays readable until it is overwritten.",
      "If that content is secret, overwrite the disk before you format it.")
EVENT("disk-key", "The key file of the encrypted disks cannot be read or written.",
      "The disk cannot be opened, or is not formatted.",
      "Copy the file that the line names from another server of the cluster, with mode 0600.")
EVENT("disk-header",
      "A copy of an encrypted disk's header is damaged (level warn), or something else has "
      "overwritten the disk's start (level error).",
      "A damaged copy is repaired from another one. An overwritten disk is not used.",
      "After an error, make sure that nobody else uses the disk. Only then follow the line's fix=.")
EVENT("nvme-command-failed", "The NVMe disk has answered a command with an error.",
      "A failed read is served by another copy. A failed write stops the disk's process.",
      FIX_REPLACE)
EVENT("store-fenced", "The store could not make something durable on its disk.",
      "The disk's process stops, so that it acknowledges nothing that it cannot keep.", FIX_REPLACE)
EVENT("store-checkpoint-failed", "The store could not write its recent changes into its tree.",
      "The journal still has them, but its room cannot be used again.",
      "Explain the error= value. If the disk is a file, check the room on its file system.")
EVENT("store-open-failed", "The store on the disk cannot be opened.", "This disk is not served.",
      "Explain the error= value. claudefs device check shows what is damaged.")
EVENT("store-no-superblock", "The disk has no valid superblock of ClaudeFS.",
      "The disk is not opened.", "Check that it is the right disk: claudefs device list.")
EVENT("store-device-small", "The disk is smaller than the store that was made on it.",
      "This disk is not served.", "Give the disk, partition or file its old size back.")
EVENT("store-device-zones", "The disk has other zones than when it was formatted.",
      "This disk is not served.",
      "Open it by the same kind of path as then (/dev/ng0n1 or /dev/nvme0n1). A store cannot be "
      "copied to a disk with other zones.")
EVENT("store-journal-damaged",
      "A part of the journal that had been durable is gone. The disk may ignore flushes.",
      "The store opens without the changes behind the damage. Its copies count as invalid until "
      "other servers have filled them anew. A scrub begins, unless its rate is 0.",
      FIX_REPLACE)
EVENT("store-replay-failed", "An entry of the journal cannot be applied at start.",
      "This disk is not served.",
      "Explain the error= value. Keep the disk as it is, and report the case with a claudefs "
      "support bundle.")
EVENT("store-node-copy-bad",
      "One of the two copies of a tree node is damaged, and was not rewritten.",
      "The other copy is used.", "If it recurs, the disk is failing: claudefs node drain.")
EVENT("store-node-repaired", "One of the two copies of a tree node was damaged.",
      "It was rewritten from the other one. Nothing is lost.",
      "If it recurs, the disk is failing: claudefs node drain.")
EVENT("store-node-lost", "Both copies of a tree node on this disk are unreadable.",
      "This server cannot read a part of its metadata, and calls that need it fail. If that lasts, "
      "the disk's process stops, so that other servers answer. It stays while they cannot do "
      "without it.",
      FIX_REPLACE)
EVENT("store-scrub-repaired", "The scrub has found damage in what the server needs for a restart.",
      "A checkpoint has replaced it. Nothing is lost.",
      "If it recurs, the disk is failing: claudefs node drain.")
EVENT(
    "store-scrub-bad",
    "The scrub has found damage in what the server needs for a restart, and could not replace it.",
    "A restart may lose this server's copies.",
    "Do not restart it. Move its data away first: claudefs node drain --wait.")
EVENT("device-gone", "A disk of this server was pulled, or its file was deleted.",
      "The process ends. Its groups go on with their other copies.",
      "If the disk comes back whole, start the server again. Else: claudefs device replace.")
EVENT("monitor-listen", "The address for the page or for /metrics is taken, or not allowed.",
      "Files are served as usual, but no HTTP is served there.",
      "Free the address, or name another one.")
EVENT("nfs-export", "A gateway cannot use the key of an export.", "It does not serve that export.",
      "Run claudefs doctor nfs on the gateway. Copy the file again from where the export was made.")
EVENT("nfs-portmap",
      "A gateway can neither be the portmapper nor register with the one that is there.",
      "Clients of NFS 3 cannot mount without port= and mountport=, or find no locks. NFS 4 works.",
      "Run claudefs doctor nfs on the gateway.")
EVENT("nfs-refused",
      "A client of NFS has come from an address or port that the export does not allow, without "
      "TLS, with bad credentials, or with a forged file handle.",
      "It gets no files.",
      "Compare the message with claudefs export ls. Mount with resvport, or add the export anew.")
EVENT("nfs-roster", "A gateway cannot note a client in the volume /.gateways.",
      "New clients of NFS 4 wait, and those of NFS 3 get no locks. The others go on.",
      "Make room in the cluster. If the key nfs-gateways was revoked, add an export anew.")
EVENT("supervisor", "The server cannot send its state to systemd.",
      "systemd may take the server for hung, and start it again.",
      "Compare the unit with the one that was installed: systemctl cat claudefsd@.service.")
EVENT("fabric-unknown",
      "CLAUDEFS_FABRIC or CLAUDEFS_FABRIC_POLL_US has a value that means nothing.",
      "The variable is ignored.", "Set it as the line says, or unset it.")
EVENT("engine-unknown", "CLAUDEFS_ENGINE has a value that means nothing.",
      "The variable is ignored.", "Set it to epoll, or unset it.")
EVENT("store-check", "A check of the store has found an inconsistency. The line says where.",
      "The store on this disk cannot be trusted.", FIX_REPLACE)
EVENT("store-live-underflow", "The store has freed more blocks of a segment than it had counted.",
      "Its accounts of room are wrong.", FIX_BUG)
EVENT("store-promise-underflow",
      "The store has given back more reserved blocks than it had counted.",
      "Its accounts of room are wrong.", FIX_BUG)

/* ---- errors of ClaudeFS ---- */

ERROR(ERR_CORRUPT_WIRE, "A message was malformed.", "The request is refused.",
      FIX_VERSIONS " If they do, report it.")
ERROR(ERR_CORRUPT_DISK, "A structure on a disk fails its checksum, or makes no sense.",
      "That copy cannot be used.", FIX_REPLACE)
ERROR(ERR_CORRUPT_DATA, "File data fail their checksum.",
      "Another copy is used. Programs get EIO only if no copy is good.",
      "Look at claudefs status. If it reports blocks-lost, explain that code.")
ERROR(ERR_GIVEN_UP, "Data of a volume with one copy were lost with a disk.",
      "Programs get EIO. No volume that is older than the loss can be set to mirror:1.",
      "See claudefs explain volume-damaged.")
ERROR(ERR_WRONG_VERSION, "A peer or a disk has a format that this program does not know.",
      "The connection or the disk is refused.", FIX_VERSIONS)
ERROR(ERR_WRONG_CLUSTER, "A peer, a key or a disk belongs to another cluster.",
      "It is refused, and nothing is changed.",
      "Check the addresses and the disk's path. claudefs device info names a disk's cluster.")
ERROR(ERR_NOT_FORMATTED, "The disk holds no store of ClaudeFS.", "No server starts on it.",
      "Check the path: claudefs device list. A new disk needs claudefs init, join, device add or "
      "device replace.")
ERROR(ERR_NOT_PRIMARY, "A request has reached a server that does not lead its group any more.",
      EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_WRONG_EPOCH, "The members of a group have changed since the request was sent.",
      EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_STALE_MAP, "The sender's map of the cluster is too old.", EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_NOT_LEADER, "A request for the map leader has reached another server.", EFFECT_REPEATED,
      FIX_NOTHING)
ERROR(ERR_NO_LEASE, "The server has not heard from the map leader lately, so it may not serve.",
      EFFECT_REPEATED, FIX_START)
ERROR(ERR_RECOVERING, "A group has a new primary, which is not ready yet.", EFFECT_REPEATED,
      FIX_NOTHING)
ERROR(ERR_BUSY, "Something is locked, or a queue is full.", EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_CONN_LOST, "The connection broke before the answer came.", EFFECT_REPEATED, FIX_START)
ERROR(ERR_CONN_REFUSED, "The machine answers, but no process listens at that port.",
      EFFECT_REPEATED, "Start the server there, or correct the address.")
ERROR(ERR_TIMED_OUT, "No answer came in time.",
      "The call fails with EIO. If it asked for a change, the change may still have been made.",
      FIX_START)
ERROR(ERR_FENCED, "The server's disk has failed.",
      "The disk's process stops. Other copies serve its data.", FIX_REPLACE)
ERROR(ERR_CANCELED, "A signal or a shutdown has ended the call.", "Programs get EINTR.",
      "Repeat the call.")
ERROR(ERR_NOT_INLINE, "A small file has grown, and its bytes have left the metadata.",
      EFFECT_INTERNAL, FIX_NOTHING)
ERROR(ERR_NO_SPACE, "A disk that would get the data is full.",
      "Programs get ENOSPC. They can still read and delete.", FIX_ROOM)
ERROR(ERR_CAS_FAILED, "Somebody else has changed the same thing at the same time.", EFFECT_REPEATED,
      "If a command has printed it, repeat the command.")
ERROR(ERR_NO_QUORUM, "Too few members of a group, or too few voters of the map, are up.",
      EFFECT_REPEATED, FIX_START)
ERROR(ERR_UNKNOWN_RPC, "The peer does not know this request. It probably runs an older version.",
      "The call fails with EOPNOTSUPP.", FIX_VERSIONS)
ERROR(ERR_GAP, "A member has missed records of its group's log.", "The primary sends them again.",
      FIX_NOTHING)
ERROR(ERR_NEED_SCAN, "A member was away for longer than the log reaches back.",
      "The whole group is copied to it.", "Wait. claudefs status shows how far the copying is.")
ERROR(ERR_TXN_ABORTED, "A change in two groups was given up, because of a conflict or a failover.",
      EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_UNORDERED, "Two records stay in order only if the first one is flushed.", EFFECT_INTERNAL,
      FIX_NOTHING)
ERROR(ERR_TRUNCATED, "Somebody has truncated the file during a write.", EFFECT_INTERNAL,
      FIX_NOTHING)
ERROR(ERR_LEASED, "Other mounts still have a lease on what is to change.", EFFECT_REPEATED,
      "If it lasts, look for a mount that is stopped or cut off.")
ERROR(ERR_REVOKED, "Servers have taken back a lease or a right on which the request relied.",
      "The call fails with EIO.",
      "Open the file again. If it recurs, this machine loses its connection: claudefs doctor.")
ERROR(ERR_CROSSED, "Two mounts have changed the same directory at once, and waited for each other.",
      "One of them begins anew. Rarely, its program gets ESTALE.", "Repeat the call.")
ERROR(ERR_SHALLOW, "A file or directory of a clone is still being filled from its origin.",
      EFFECT_REPEATED, FIX_NOTHING)
ERROR(ERR_NO_DISK_KEY, "The disk is encrypted, and this machine lacks its key.",
      "No server starts on it.",
      "Copy /etc/claudefs/keys/CLUSTER.disks from another server, with mode 0600.")
ERROR(ERR_WRONG_DISK_KEY, "The key file on this machine does not open the encrypted disk.",
      "No server starts on it.",
      "Copy /etc/claudefs/keys/CLUSTER.disks from another server, with mode 0600.")
ERROR(ERR_FLASH_FULL, "Flash is full until more data have moved to the bucket.",
      "Writers wait. They get ENOSPC after five times io_timeout.",
      "Look at the tier's queue and last error in claudefs status.")
ERROR(ERR_CHANGED, "A program has changed a file while a change of the other site was merged.",
      "Nothing was overwritten. The two changes are compared anew.", FIX_NOTHING)
ERROR(ERR_ELSEWHERE, "A request went to a shard of a split directory that does not have the name.",
      "Nothing was changed. The client asks the right shard.", FIX_NOTHING)
ERROR(ERR_NOT_APPLIER, "Another server has taken the line to the other site over.",
      "This one stops merging, and the other one goes on.", FIX_NOTHING)
ERROR(ERR_NO_BUCKET, "The data are only in a bucket, and its store does not serve them.",
      "Readers wait. They get EIO after five times io_timeout.", FIX_BUCKET)

/* ---- errors that programs see ---- */

ERRNO(EIO,
      "Servers did not answer within io_timeout, data are damaged in every copy, or a write or a "
      "lock was lost. In a server's log: its disk has failed.",
      "The call has failed. A change may or may not have been made.",
      "Run claudefs status. The mount's log has an event that says which case it is.")
ERRNO(ENOSPC,
      "A disk is full, or a file has too many extended attributes. One full disk is enough.",
      "The call has failed. Reads and deletes go on.", FIX_ROOM)
ERRNO(EDQUOT, "A volume, a user, a group or a project has reached its limit.",
      "The call has failed. Files can still be removed.",
      "claudefs quota PATH shows which limit it is. Delete files, or raise it: claudefs quota set.")
ERRNO(ESTALE, "Another mount has removed or moved the file, or its snapshot is gone.",
      "This descriptor or working directory cannot be used.", "Open the path again.")
ERRNO(EROFS,
      "The path is in a snapshot, or in a volume that only the other site changes (send=in), "
      "or the mount or its key may only read.",
      "Nothing was changed.",
      "claudefs mount --show PATH says what is in force, and claudefs volume ls which way a volume "
      "is sent.")
ERRNO(EPERM,
      "You lack a right: the file is another user's, is immutable or is retained, or your key does "
      "not allow the request.",
      "Nothing was changed.",
      "Look at lsattr, claudefs volume ls and claudefs mount --show. Commands that change the "
      "cluster need an administrator's key.")
ERRNO(EXDEV, "A link or a rename would cross the border of a volume or a project.",
      "Nothing was changed.", "Copy the file. mv does that by itself.")
ERRNO(ENOTCONN, "The process that served the mount has ended, and so has its keeper.",
      "Every call on this mount fails.", "Mount it again: claudefs mount removes the dead mount.")
ERRNO(ENOKEY, "You have no key for this cluster, or the key of an encrypted disk is missing.",
      "Nothing was done.",
      "Put the key into ~/.claudefs/keys or /etc/claudefs/keys, with mode 0600.")
ERRNO(EKEYREJECTED, "Your key was revoked, has expired or is not valid by this clock.",
      "Servers refuse the connection.",
      "Check this machine's clock. Else ask for a new key: claudefs key add.")

/* ---- exit codes ---- */

EXIT(EX_USAGE, "The command line asks for something that is not possible.",
     "The command has not done it.",
     "Follow the message's fix. claudefs COMMAND --help has an example.")
EXIT(EX_DATAERR, "A disk, a file or a bucket holds something else than the command needs.",
     "The command has left it as it was.",
     "Check that you have named the right one. Use --force only if its content may be destroyed.")
EXIT(EX_NOINPUT, "A path, a server or a cluster that the command names does not exist.",
     "The command has not worked on it.",
     "Check the name. Say which cluster you mean with --cluster or --dir.")
EXIT(EX_UNAVAILABLE,
     "The cluster, a server or a mount does not answer, or is not in the right state.",
     "The message says how far the command got.", "Run claudefs status, and then claudefs doctor.")
EXIT(EX_SOFTWARE, "The program has got into a state that it does not expect.", "It has stopped.",
     FIX_BUG)
EXIT(EX_OSERR, "The operating system has refused something that the command needs.",
     "The command has stopped.", "Run claudefs doctor.")
EXIT(
    EX_CANTCREAT,
    "Something cannot be made or removed: the name is taken, it is not empty, or there is no room.",
    "The message says how far the command got.", "Choose another name, empty it, or make room.")
EXIT(EX_IOERR, "A read or a write has failed, on this machine or in the cluster.",
     "The command may have done a part of its work.",
     "Run claudefs status. Repeat the command when the cause is gone.")
EXIT(EX_TEMPFAIL, "The command could not finish now.", "It may have done a part of its work.",
     "Repeat it. If it fails again, run claudefs status.")
EXIT(EX_NOPERM, "Your user or your key lacks the right.", "The command has not done it.",
     "Run it as root on a server, or ask for another key: claudefs key add.")
EXIT(EX_CONFIG, "What is set up on this machine does not fit this program.",
     "The program does not start.", "Follow the message's fix.")
