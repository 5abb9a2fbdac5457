# Alert rules for Ottla. Scrape each cluster as one job whose name starts with "ottla".
#
# A node that has lost the quorum keeps reporting its last state, so the rules on partitions and
# groups use only connected nodes. A failover or a rolling restart triggers none of these alerts.
groups:
  - name: ottla-nodes
    rules:
      - alert: OttlaNotScraped
        expr: absent(up{job=~"ottla.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no Ottla targets.
          description: Check that the nodes exist and that the job's name starts with "ottla".
      - alert: OttlaClusterDown
        # The targets of deleted pods disappear, so this remembers each job for a day.
        expr: group by (job) (last_over_time(up{job=~"ottla.*"}[1d])) unless on (job) up == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds to scrapes."
          description: Start the nodes. If the cluster was removed on purpose, silence this for a day.
      - alert: OttlaNodeDown
        expr: up{job=~"ottla.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes."
          description: Check the node's process and its log.
      - alert: OttlaQuorumLost
        expr: ottla_quorum_connected == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach an active controller."
          description: Check that a majority of the controllers is running and reachable.
      - alert: OttlaNoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{job=~"ottla.*"}) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scraped node is the active controller.
          description: Start a majority of the controllers, and scrape all of them.
      - alert: OttlaClockWrong
        expr: ottla_clock_error_ms != 0 or ottla_clock_in_doubt == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong, or no other node confirms it."
          description: Retention may be delayed. The node's log has the difference. Check the time synchronization.
      - alert: OttlaDeletionsHeld
        expr: ottla_deletions_held == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was down for more than a day, or its clock is that far ahead."
          description: Within a day, retention deletes what has expired meanwhile. Check the clock, or raise retention.ms.
      - alert: OttlaBrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount and on (job, instance) ottla_quorum_connected == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Fenced brokers: {{ $value }}."
          description: Run `ottla doctor`. Start the broker, or decommission it.
      - alert: OttlaDiskFillingUp
        # Retention makes the usage rise and fall, so the trend counts only for a fairly full disk.
        expr: |
          ottla_disk_free_bytes / ottla_disk_size_bytes < 0.15
          or ottla_disk_free_bytes / ottla_disk_size_bytes < 0.4 and predict_linear(ottla_disk_free_bytes[1h], 4 * 3600) < 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space."
          description: Add disk space, or lower the retention of the large topics that `ottla topic list` shows.
      - alert: OttlaDiskFull
        expr: ottla_log_dirs_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects writes because a disk is full."
          description: Add disk space, or lower the retention of large topics.
      - alert: OttlaDiskStalled
        expr: ottla_log_dirs_stalled > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} has stopped making progress."
          description: The node's log names the directory. Check the disk and the kernel log.
      - alert: OttlaDiskFailed
        expr: ottla_log_dirs_offline > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} is offline."
          description: The node's log names the directory. Replace the disk and restart the node.
      - alert: OttlaReplicaUnrepairable
        expr: ottla_replicas_unrepairable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupt replicas that it cannot repair."
          description: "`ottla topic repair` names the records. Start the other replicas' brokers, or give the records up with that command."
      - alert: OttlaTruncationRefused
        expr: ottla_replicas_refusing_truncation > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has committed records that their leader has lost."
          description: The node's log names the partitions and their leaders. Stop such a leader.
      - alert: OttlaRecordsSetAside
        # A truncation at startup precedes the first scrape, so it is no increase.
        expr: >-
          increase(ottla_truncated_bytes_set_aside_total[1h]) > 0
          or ottla_truncated_bytes_set_aside_total > 0 unless ottla_truncated_bytes_set_aside_total offset 1h
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has truncated records that may have been acknowledged."
          description: The node's log names the directories that have them. Copy those within a day.
      - alert: OttlaCorruptionFound
        # A finding at startup precedes the first scrape, so it is no increase.
        expr: >-
          increase(ottla_replica_corruptions_total[1h]) > 0
          or ottla_replica_corruptions_total > 0 unless ottla_replica_corruptions_total offset 1h
          or increase(ottla_metadata_repairs_total[1h]) > 0
          or ottla_metadata_repairs_total > 0 unless ottla_metadata_repairs_total offset 1h
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found corrupt or lost replicas or metadata."
          description: "`ottla doctor` shows whether replicas are repaired. Check the disk and the kernel log."
      - alert: OttlaCertificateExpiring
        expr: ottla_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate in the {{ $labels.store }} of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days."
          description: Replace the file. The node reloads it without a restart.
      - alert: OttlaTlsReloadFailed
        expr: ottla_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Listener {{ $labels.listener }} on {{ $labels.instance }} cannot load its TLS stores."
          description: Fix the files that the node's log names before the node restarts.

  - name: ottla-partitions
    rules:
      - alert: OttlaPartitionsOffline
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount and on (job, instance) ottla_quorum_connected == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}."
          description: Run `ottla doctor`, and start the brokers that it names.
      - alert: OttlaPartitionsUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount and on (job, instance) ottla_quorum_connected == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions that reject acks=all writes: {{ $value }}."
          description: Run `ottla doctor`, and start the brokers that it names.
      - alert: OttlaPartitionsUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions and on (job, instance) ottla_quorum_connected == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Under-replicated partitions: {{ $value }}."
          description: Run `ottla doctor`, and do not restart other brokers.

  - name: ottla-groups
    rules:
      - alert: OttlaGroupLagging
        expr: max by (job, consumergroup, topic) (kafka_consumergroup_lag_sum and on (job, instance) ottla_quorum_connected == 1) > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanize }} records behind in {{ $labels.topic }}."
          description: Check the group with `ottla group describe`, or adapt this threshold to the topic.
      - alert: OttlaGroupStalled
        # A transaction marker at the end of a partition leaves a lag of 1.
        expr: |
          max by (job, consumergroup, topic, partition) (kafka_consumergroup_lag and on (job, instance) ottla_quorum_connected == 1) > 1
          and max by (job, consumergroup, topic, partition) (changes(kafka_consumergroup_current_offset[5m])) == 0
          and on (job, consumergroup) kafka_consumergroup_members > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} has stopped committing in {{ $labels.topic }}-{{ $labels.partition }}."
          description: Run `ottla doctor` to find the member or the open transaction that blocks it.
      - alert: OttlaGroupLagUnknown
        expr: max by (job, consumergroup, topic) (ottla_consumergroup_stale_partitions and on (job, instance) ottla_quorum_connected == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The lag of group {{ $labels.consumergroup }} in {{ $labels.topic }} may be too low."
          description: The coordinator cannot reach the leaders of some partitions. Run `ottla doctor`.
      - alert: OttlaDeadLetters
        expr: increase(ottla_dead_letters_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Queues on {{ $labels.instance }} have given up jobs in the last hour."
          description: Run `ottla doctor` for the dead-letter topics that have them.
      - alert: OttlaDeadLettersFailing
        expr: ottla_dead_letter_failing_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write dead letters, so queues will pause."
          description: The node's log names the share group and the reason.
      - alert: OttlaUploadsStalled
        expr: ottla_tiered_upload_lag_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot upload to the object store, so its disks will fill."
          description: Run `ottla doctor` for the partitions. The node's log has the store's error.
      - alert: OttlaRecordsDetached
        expr: ottla_tiered_detached_bytes > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The object store has records of {{ $labels.topic }} that its log no longer serves."
          description: Retention will delete them. To get them back, see "Detached records" in docs/tiered-storage.md.

  # These rules need the metrics of `ottla mirror --keep-offsets`, in a job with any name.
  - name: ottla-standby
    rules:
      - alert: OttlaStandbyBehind
        # A mirror that has stopped reports no lag, so this remembers each one for a day. Service
        # discovery also removes its target, which only another mirror of the job excuses.
        expr: |
          max by (job, instance) (ottla_mirror_lag_seconds > 60)
          or group by (job, instance) (last_over_time(ottla_mirror_lag_seconds[1d])) and on (job, instance) up == 0
          or group by (job, instance) (last_over_time(ottla_mirror_lag_seconds[1d]))
            unless on (job) ottla_mirror_lag_seconds
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby topics of mirror {{ $labels.instance }} are behind their source."
          description: A promotion would lose the records since then. Check that the mirror runs, and read its log.
      - alert: OttlaStandbyOffsetsOld
        expr: ottla_mirror_group_offsets_age_seconds > 60 unless on (job, instance) ottla_mirror_lag_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.instance }} has not copied group offsets for {{ $value | humanizeDuration }}."
          description: Consumers would repeat that work after a promotion. The mirror's log names the cause.
