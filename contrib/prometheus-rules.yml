# SPDX-License-Identifier: MIT
# Alerts for Prometheus: name this file under rule_files.
# Each voter of a cluster gives the figures of the whole cluster, so rules take their maximum.
groups:
  - name: claudefs
    rules:
      - alert: ClaudeFSFailing
        expr: max by (cluster) (claudefs_cluster_health) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} cannot serve all files."
          description: "claudefs status says why, and what to do."

      - alert: ClaudeFSNeedsAttention
        expr: max by (cluster) (claudefs_cluster_health) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} works, but has had a warning for 15 minutes."
          description: "claudefs status says why, and what to do."

      - alert: ClaudeFSHealthUnknown
        expr: max by (cluster) (last_over_time(claudefs_reactor_up[1d])) unless max by (cluster) (claudefs_cluster_health)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No server that keeps the map of cluster {{ $labels.cluster }} is scraped."
          description: "See whether the voters run, and whether Prometheus reaches them."

      - alert: ClaudeFSNodeAway
        expr: max by (cluster) (claudefs_cluster_nodes{state="away"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} servers of cluster {{ $labels.cluster }} are away."
          description: "claudefs status names them. Start them, or take them out with claudefs node remove."

      - alert: ClaudeFSDegraded
        expr: max by (cluster) (claudefs_cluster_groups{protection="degraded"}) > 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "Data of cluster {{ $labels.cluster }} has had too few copies for an hour."
          description: "Stop no other server. Start the servers that are away, or add one."

      - alert: ClaudeFSBlocksLost
        expr: sum by (cluster, node) (increase(claudefs_lost_blocks_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} has found damaged blocks that have no good copy."
          description: "Its log names the files. Restore them."

      - alert: ClaudeFSDeviceDamaged
        expr: sum by (cluster, node) (increase(claudefs_damaged_blocks_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} has returned damaged blocks."
          description: "They are repaired from other copies. If it goes on, drain the server and replace the disk."

      - alert: ClaudeFSDeviceNearlyFull
        expr: min by (cluster, node) (claudefs_device_free_bytes / (claudefs_device_free_bytes + claudefs_device_used_bytes)) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.node }} has less than a tenth of its room left."
          description: "Delete files, or add a disk or a server."

      - alert: ClaudeFSReplicationLags
        expr: max by (cluster, node) (claudefs_replication_lag_seconds) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes that {{ $labels.node }} leads wait for another server."
          description: "Look for a slow disk or link. claudefs stats --node N --for 10s shows each server's times."

      - alert: ClaudeFSClockWrong
        expr: max by (cluster, node) (claudefs_clock_error_seconds) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.node }} is {{ $value | humanizeDuration }} off."
          description: "Set it, for example with timedatectl set-ntp true."

      - alert: ClaudeFSBucketFails
        expr: max by (cluster) (claudefs_tier_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A bucket of cluster {{ $labels.cluster }} fails."
          description: "claudefs status shows its last error."

      - alert: ClaudeFSTierLags
        expr: max by (cluster) (claudefs_tier_lag_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Data of cluster {{ $labels.cluster }} has waited for its upload for more than an hour."
          description: "See whether the link to the bucket keeps up with what is written."

      - alert: ClaudeFSBackupOverdue
        expr: max by (cluster) (claudefs_backup_overdue) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backup of the metadata of cluster {{ $labels.cluster }} is overdue."
          description: "claudefs status says why."

      - alert: ClaudeFSSiteDown
        expr: max by (cluster) (claudefs_cluster_site_down) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} does not reach its other site."
          description: "claudefs site status says why."

      - alert: ClaudeFSSiteStuck
        expr: max by (cluster) (claudefs_cluster_site_stuck) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} cannot take a change of its other site."
          description: "claudefs site status says why."

      - alert: ClaudeFSSiteLags
        expr: max by (cluster, way) (claudefs_cluster_site_lag_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A change has waited for more than an hour between cluster {{ $labels.cluster }} and its other site."
          description: "See whether the line keeps up with what is written. With a schedule, raise this limit."

      - alert: ClaudeFSConflicts
        expr: max by (cluster) (claudefs_cluster_conflicts) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has {{ $value }} conflicts with its other site."
          description: "claudefs conflict ls shows them. Restore what is wanted, and drop each one."

      - alert: ClaudeFSMountWaits
        expr: claudefs_mount_wait_seconds > 10
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Programs wait for the mount {{ $labels.mount }} on {{ $labels.instance }}."
          description: "Run claudefs status on that machine. It may not reach the servers."
