/* SPDX-License-Identifier: MIT */
/* The only list of metrics. /metrics, claudefs stats, the probes (metric_probe.h) and the list in
 * docs/reference are made from it. No include guard: X-macro.
 *
 * METRIC(NAME, number, name, type, unit, label, help)
 * number: on the wire: append only, never reuse.
 * name:   without the prefix claudefs_. It ends with its unit.
 * type:   COUNTER    grows for as long as the process lives
 *         GAUGE      those of several reactors add up
 *         PEAK       a gauge of which the largest counts
 *         HISTOGRAM  of durations (base/histogram.h)
 * unit:   COUNT, BYTES, or SECONDS, which are kept as nanoseconds
 * label:  what tells its samples apart, or "". Its values are words of the source, never names of
 *         files or users. */

/* clang-format off */

/* every reactor, of servers and of mounts */
METRIC(MEMORY, 1, "memory_bytes", GAUGE, BYTES, "",
       "Heap in use.")
METRIC(SEND_QUEUE, 2, "send_queue_bytes", GAUGE, BYTES, "",
       "Messages that wait for the network.")
METRIC(MEMORY_CACHE, 3, "memory_cache_bytes", GAUGE, BYTES, "kind",
       "Memory that fills up to a bound: free buffers, logs, trees. The kind kept is not heap.")
METRIC(KERNEL_TLS, 4, "kernel_tls_bytes", COUNTER, BYTES, "",
       "What was sent, and encrypted by the kernel or a network card.")

/* each reactor of a server: requests */
METRIC(REACTOR_UP, 10, "reactor_up", GAUGE, COUNT, "",
       "1 if the reactor has answered in time, else 0.")
METRIC(UPTIME, 11, "uptime_seconds", PEAK, SECONDS, "",
       "Time since the server started.")
METRIC(REQUEST_DURATION, 12, "request_duration_seconds", HISTOGRAM, SECONDS, "op",
       "Time from the arrival of a request at a server to its answer.")
METRIC(REQUEST_ERRORS, 13, "request_errors", COUNTER, COUNT, "op",
       "Requests that were answered with an error. A name that does not exist is one, too.")
METRIC(REQUEST_RECEIVED, 14, "request_received_bytes", COUNTER, BYTES, "op",
       "File data in requests.")
METRIC(REQUEST_SENT, 15, "request_sent_bytes", COUNTER, BYTES, "op",
       "File data in answers.")
METRIC(REQUESTS_PENDING, 16, "requests_pending", GAUGE, COUNT, "",
       "Requests that wait or are being served.")
METRIC(CONNECTIONS, 17, "connections", COUNTER, COUNT, "",
       "Connections that were made with mounts and servers.")
METRIC(REFUSED, 18, "refused_messages", COUNTER, COUNT, "",
       "Messages that were malformed, of an unknown type or another cluster, or not allowed.")
METRIC(CLOCK_ERROR, 19, "clock_error_seconds", PEAK, SECONDS, "",
       "How far the clock is from those of other servers, if that is too far; else 0.")

/* its buffers and its ring */
METRIC(SENT_IN_PLACE, 24, "sent_in_place_bytes", COUNTER, BYTES, "",
       "File data that went to the kernel from the buffer in which it lay.")
METRIC(ZERO_COPY, 25, "zero_copy_bytes", COUNTER, BYTES, "result",
       "What the kernel was asked to send without a copy, and has sent so, or has copied.")
METRIC(ZERO_COPY_REGISTERED, 26, "zero_copy_registered_bytes", COUNTER, BYTES, "",
       "The part of these that lay in registered memory.")
METRIC(ZERO_COPY_REFUSED, 27, "zero_copy_refused", COUNTER, COUNT, "",
       "Sends without a copy that the kernel has refused. They were repeated in a plainer way.")
METRIC(REGISTERED, 28, "registered_bytes", GAUGE, BYTES, "",
       "Buffers that are registered with io_uring, and so are locked in memory.")
METRIC(RING_ENTRIES, 29, "ring_entries", GAUGE, COUNT, "",
       "Requests for which the io_uring has room.")

/* its part of the device */
METRIC(DEVICE_SIZE, 30, "device_size_bytes", GAUGE, BYTES, "",
       "Size of the disk.")
METRIC(DEVICE_USED, 31, "device_used_bytes", GAUGE, BYTES, "",
       "Space in use on the disk.")
METRIC(DEVICE_FREE, 32, "device_free_bytes", GAUGE, BYTES, "",
       "What users can still write to the disk.")
METRIC(DEVICE_WRITTEN, 33, "device_written_bytes", COUNTER, BYTES, "kind",
       "Written to the disk: data, metadata, and what the cleaner has moved.")
METRIC(DEVICE_FLUSHES, 34, "device_flushes", COUNTER, COUNT, "",
       "Flushes of the journal.")
METRIC(DAMAGED, 35, "damaged_blocks", COUNTER, COUNT, "kind",
       "Blocks of data or metadata that failed their checksum.")
METRIC(REPAIRED, 36, "repaired_blocks", COUNTER, COUNT, "kind",
       "Damaged blocks that were written anew from a good copy.")
METRIC(LOST, 37, "lost_blocks", COUNTER, COUNT, "",
       "Damaged blocks of data that had no good copy.")
METRIC(SCRUBBED, 38, "scrubbed_bytes", COUNTER, BYTES, "",
       "Read and verified by scrubs.")

/* its groups */
METRIC(GROUPS, 50, "groups", GAUGE, COUNT, "role",
       "Copies of groups that are kept here.")
METRIC(REPLICATION_RECORDS, 51, "replication_lag_records", GAUGE, COUNT, "",
       "Records that members of the groups led here have not acknowledged.")
METRIC(REPLICATION_LAG, 52, "replication_lag_seconds", PEAK, SECONDS, "",
       "Longest time for which an in-sync member has owed records and acknowledged none.")
METRIC(REPLICATION_QUEUE, 53, "replication_queue_bytes", GAUGE, BYTES, "",
       "Data in records that are not applied yet.")
METRIC(CATCH_UP_QUEUE, 54, "catch_up_queue_bytes", GAUGE, BYTES, "",
       "What copies that catch up by a scan still have to get.")

/* packs, the tier and backups, of the groups that it leads */
METRIC(PACKED, 70, "packed_bytes", GAUGE, BYTES, "",
       "File data in packs.")
METRIC(PACKED_DISK, 71, "packed_disk_bytes", GAUGE, BYTES, "",
       "What packs take on all disks.")
METRIC(PACK_QUEUE, 72, "pack_queue_bytes", GAUGE, BYTES, "",
       "File data that waits to be packed.")
METRIC(PARTS_MISSING, 73, "pack_parts_missing", GAUGE, COUNT, "",
       "Parts of packs that are damaged, or on servers that are away.")
METRIC(TIER, 74, "tier_bytes", GAUGE, BYTES, "",
       "Packs in buckets.")
METRIC(TIER_EVICTED, 75, "tier_evicted_bytes", GAUGE, BYTES, "",
       "Packs that are in buckets only.")
METRIC(TIER_QUEUE, 76, "tier_queue_bytes", GAUGE, BYTES, "",
       "Packs that are due for upload.")
METRIC(TIER_LAG, 77, "tier_lag_seconds", PEAK, SECONDS, "",
       "Time for which the oldest pack has been due for upload.")
METRIC(TIER_FAILING, 78, "tier_failing", PEAK, COUNT, "",
       "1 while a bucket fails, else 0.")
METRIC(BACKUP_AGE, 79, "backup_age_seconds", PEAK, SECONDS, "",
       "Age of the newest backup of metadata. Only the reactor that coordinates backups has it.")
METRIC(BACKUP_OVERDUE, 80, "backup_overdue", PEAK, COUNT, "",
       "1 while the backup of metadata is overdue, else 0.")

/* the other site: on the reactor that has the line to it, or has had it */
METRIC(SITE_LINE, 90, "site_line_bytes", COUNTER, BYTES, "way",
       "Sent to the other site (out) and received from it (in), after compression.")
METRIC(SITE_MERGED, 91, "site_merged", COUNTER, COUNT, "",
       "Changed inodes of the other site that were merged here.")
METRIC(SITE_CONFLICTS, 92, "site_conflicts", COUNTER, COUNT, "",
       "Conflicts that were reported here, or whose reports have come from the other site.")

/* the cluster, as claudefs status judges it: on servers that keep the map */
METRIC(CLUSTER_HEALTH, 100, "cluster_health", PEAK, COUNT, "",
       "The exit code of claudefs status: 0 ok, 1 warn, 2 error.")
METRIC(CLUSTER_NODES, 101, "cluster_nodes", PEAK, COUNT, "state",
       "Servers that are up, that leave, and that are away.")
METRIC(CLUSTER_CLIENTS, 102, "cluster_clients", PEAK, COUNT, "",
       "Mounts, and commands that work on files.")
METRIC(CLUSTER_DATA, 103, "cluster_data_bytes", PEAK, BYTES, "protection",
       "Data that has all its copies (full), fewer (degraded), or none that can serve (lost).")
METRIC(CLUSTER_GROUPS, 104, "cluster_groups", PEAK, COUNT, "protection",
       "Groups that have all their copies (full), fewer (degraded), or none that serves (lost).")
METRIC(CLUSTER_UNREADABLE, 105, "cluster_unreadable_bytes", PEAK, BYTES, "",
       "Packed files that cannot be read until more servers are back.")
METRIC(CLUSTER_SITE_DOWN, 106, "cluster_site_down", PEAK, COUNT, "",
       "1 while the line to the other site should work and does not, else 0.")
METRIC(CLUSTER_SITE_STUCK, 107, "cluster_site_stuck", PEAK, COUNT, "",
       "1 while a change of the other site cannot be taken, else 0.")
METRIC(CLUSTER_SITE_LAG_BYTES, 108, "cluster_site_lag_bytes", PEAK, BYTES, "way",
       "Changes that the other site lacks (out), and that this one lacks (in). Absent if unknown.")
METRIC(CLUSTER_SITE_LAG, 109, "cluster_site_lag_seconds", PEAK, SECONDS, "way",
       "Time for which the oldest of these changes has waited.")
METRIC(CLUSTER_CONFLICTS, 110, "cluster_conflicts", PEAK, COUNT, "",
       "Conflicts between the sites that nobody has dropped.")

/* mounts */
METRIC(MOUNT_DURATION, 120, "mount_duration_seconds", HISTOGRAM, SECONDS, "op",
       "Time from the arrival of a request of the kernel at a mount to its answer.")
METRIC(MOUNT_ERRORS, 121, "mount_errors", COUNTER, COUNT, "op",
       "Requests of the kernel that were answered with an error.")
METRIC(MOUNT_PENDING, 122, "mount_pending", GAUGE, COUNT, "",
       "Requests of the kernel that have no answer yet. Those that wait for locks do not count.")
METRIC(MOUNT_WAIT, 123, "mount_wait_seconds", PEAK, SECONDS, "",
       "Time for which the oldest pending request has waited.")
METRIC(MOUNT_READ, 124, "mount_read_bytes", COUNTER, BYTES, "",
       "File data read.")
METRIC(MOUNT_WRITTEN, 125, "mount_written_bytes", COUNTER, BYTES, "",
       "File data written.")
METRIC(MOUNT_CALLS, 126, "mount_calls", COUNTER, COUNT, "",
       "Requests sent to servers.")
METRIC(MOUNT_REPEATS, 127, "mount_repeats", COUNTER, COUNT, "",
       "Requests sent again after a failure.")
METRIC(MOUNT_RECALLS, 134, "mount_recalls", COUNTER, COUNT, "",
       "Leases that servers have asked back, mostly because another client needs the file.")
METRIC(MOUNT_TIMEOUTS, 128, "mount_timeouts", COUNTER, COUNT, "",
       "Calls that were given up for want of an answer, also those that no program waits for.")
METRIC(MOUNT_DAMAGED, 129, "mount_checksum_errors", COUNTER, COUNT, "",
       "Reads whose data arrived with a wrong checksum.")
METRIC(MOUNT_CACHE_READ, 131, "mount_cache_read_bytes", COUNTER, BYTES, "",
       "Bytes that a mount has read from its cache_dir, and not from servers.")
METRIC(MOUNT_CACHE_WRITTEN, 132, "mount_cache_written_bytes", COUNTER, BYTES, "",
       "Bytes of files that a mount has put into its cache_dir.")
METRIC(MOUNT_CACHE_ERRORS, 133, "mount_cache_errors", COUNTER, COUNT, "",
       "Reads and writes of a cache_dir that failed, took too long, or gave damaged bytes.")
METRIC(MOUNT_OPEN_FILES, 130, "mount_open_files", GAUGE, COUNT, "",
       "Open files.")

/* gateways for NFS */
METRIC(NFS_DURATION, 140, "nfs_duration_seconds", HISTOGRAM, SECONDS, "op",
       "Time for a procedure of NFS 3 (v3_...) or an operation of NFS 4.")
METRIC(NFS_ERRORS, 141, "nfs_errors", COUNTER, COUNT, "op",
       "Procedures and operations of NFS that were answered with an error.")
METRIC(NFS_PENDING, 142, "nfs_pending", GAUGE, COUNT, "",
       "Calls that a gateway is serving.")
METRIC(NFS_CONNECTIONS, 143, "nfs_connections", GAUGE, COUNT, "",
       "Connections to a gateway.")
METRIC(NFS_READ, 144, "nfs_read_bytes", COUNTER, BYTES, "",
       "File data read by a gateway.")
METRIC(NFS_WRITTEN, 145, "nfs_written_bytes", COUNTER, BYTES, "",
       "File data written by a gateway.")
METRIC(NFS_REFUSALS, 146, "nfs_refusals", COUNTER, COUNT, "",
       "Calls that were refused for their address, port, credentials, handle, or lack of TLS.")
METRIC(NFS_CLIENTS, 147, "nfs_clients", GAUGE, COUNT, "",
       "Clients of NFS 4.")
METRIC(NFS_STATES, 148, "nfs_states", GAUGE, COUNT, "kind",
       "Opens, owners with locks, delegations and layouts of clients of NFS 4.")
METRIC(NFS_AWAITED, 149, "nfs_awaited", GAUGE, COUNT, "",
       "Clients of a dead gateway that have not come back in the grace period yet.")

/* clang-format on */
