# Unit tests of the alert rules: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a short restart triggers nothing
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1 0 1x10'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '1 1 0 1x10'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a"}', values: '1 1 0 1x10'}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="ottla", instance="a"}', values: '0 1 1 1 0x10'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="ottla", instance="a"}', values: '0 9x8 0x3'}
    promql_expr_test:
      - eval_time: 12m
        expr: count_over_time(ALERTS{alertstate="firing"}[12m])
        exp_samples: []

  - name: a dead node triggers three warnings
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'up{job="ottla", instance="b"}', values: '0x30'}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="ottla", instance="a"}', values: '9x30'}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaNodeDown"}', value: 1}
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaNodeDown"}', value: 1}
          - {labels: '{alertname="OttlaBrokerFenced"}', value: 1}
          - {labels: '{alertname="OttlaPartitionsUnderReplicated"}', value: 1}

  - name: a cluster whose targets fail or disappear is critical, even beside a healthy one
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'up{job="ottla-failed", instance="a"}', values: '1x5 0x25'}
      - {series: 'up{job="ottla-failed", instance="b"}', values: '1x5 0x25'}
      - {series: 'up{job="ottla-gone", instance="a"}', values: '1x5 stale'}
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        exp_samples:
          - {labels: '{alertname="OttlaClusterDown", job="ottla-failed"}', value: 1}
          - {labels: '{alertname="OttlaClusterDown", job="ottla-gone"}', value: 1}

  - name: a disk is reported if it is nearly full or will be within hours
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_disk_size_bytes{job="ottla", instance="a", dir="/low"}', values: '1000x30'}
      - {series: 'ottla_disk_free_bytes{job="ottla", instance="a", dir="/low"}', values: '100x30'}
      - {series: 'ottla_disk_size_bytes{job="ottla", instance="a", dir="/filling"}', values: '1000x30'}
      - {series: 'ottla_disk_free_bytes{job="ottla", instance="a", dir="/filling"}', values: '390-3x30'}
      - {series: 'ottla_disk_size_bytes{job="ottla", instance="a", dir="/steady"}', values: '1000x30'}
      - {series: 'ottla_disk_free_bytes{job="ottla", instance="a", dir="/steady"}', values: '300x30'}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, dir) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaDiskFillingUp", dir="/low"}', value: 1}
          - {labels: '{alertname="OttlaDiskFillingUp", dir="/filling"}', value: 1}

  - name: the stale state of a node without the quorum is ignored
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '0x30'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a"}', values: '0x30'}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="ottla", instance="a"}', values: '4x30'}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="ottla", instance="a"}', values: '4x30'}
      - {series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="g", topic="t"}', values: '20000x30'}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaQuorumLost"}', value: 1}
          - {labels: '{alertname="OttlaNoActiveController"}', value: 1}

  - name: unavailable partitions and disks are critical
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="ottla", instance="a"}', values: '4x30'}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="ottla", instance="a"}', values: '4x30'}
      - {series: 'ottla_log_dirs_full{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_log_dirs_stalled{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_log_dirs_offline{job="ottla", instance="a"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaPartitionsOffline"}', value: 1}
          - {labels: '{alertname="OttlaPartitionsUnderMinIsr"}', value: 1}
          - {labels: '{alertname="OttlaDiskFull"}', value: 1}
          - {labels: '{alertname="OttlaDiskFailed"}', value: 1}
          - {labels: '{alertname="OttlaDiskStalled"}', value: 1}
      - eval_time: 2m
        expr: count by (severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{severity="critical"}', value: 5}

  - name: a wrong or unconfirmed clock is a warning
    interval: 1m
    input_series:
      - {series: 'ottla_clock_error_ms{job="ottla", instance="a"}', values: '-90000x30'}
      - {series: 'ottla_clock_error_ms{job="ottla", instance="b"}', values: '0x30'}
      - {series: 'ottla_clock_error_ms{job="ottla", instance="c"}', values: '0x30'}
      - {series: 'ottla_clock_in_doubt{job="ottla", instance="b"}', values: '1x30'}
      - {series: 'ottla_clock_in_doubt{job="ottla", instance="c"}', values: '0x30'}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (instance) (ALERTS{alertstate="firing", alertname="OttlaClockWrong"})
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
          - {labels: '{instance="b"}', value: 1}

  - name: a hold after a long gap is a warning
    interval: 1m
    input_series:
      - {series: 'ottla_deletions_held{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_deletions_held{job="ottla", instance="b"}', values: '0x30'}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (instance) (ALERTS{alertstate="firing", alertname="OttlaDeletionsHeld"})
        exp_samples:
          - {labels: '{instance="a"}', value: 1}

  - name: corruption is reported for an hour, and for as long as it needs an operator
    interval: 1m
    input_series:
      - {series: 'ottla_replica_corruptions_total{job="ottla", instance="a"}', values: '1x200'}
      - {series: 'ottla_replica_corruptions_total{job="ottla", instance="b"}', values: '0x90 1x110'}
      - {series: 'ottla_replicas_unrepairable{job="ottla", instance="b"}', values: '0x90 1x110'}
      - {series: 'ottla_metadata_repairs_total{job="ottla", instance="c"}', values: '0x90 1x110'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (instance) (ALERTS{alertname="OttlaCorruptionFound", alertstate="firing"})
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
      - eval_time: 100m
        expr: count by (instance) (ALERTS{alertname="OttlaCorruptionFound", alertstate="firing"})
        exp_samples:
          - {labels: '{instance="b"}', value: 1}
          - {labels: '{instance="c"}', value: 1}
      - eval_time: 190m
        expr: count by (alertname) (ALERTS{instance="b", alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaReplicaUnrepairable"}', value: 1}

  - name: a refused truncation and records that were set aside are reported
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_replicas_refusing_truncation{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_truncated_bytes_set_aside_total{job="ottla", instance="a"}', values: '0x30'}
      - {series: 'ottla_replicas_refusing_truncation{job="ottla", instance="b"}', values: '0x30'}
      - {series: 'ottla_truncated_bytes_set_aside_total{job="ottla", instance="b"}', values: '500x30'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaTruncationRefused", instance="a"}', value: 1}
          - {labels: '{alertname="OttlaRecordsSetAside", instance="b"}', value: 1}

  - name: the controller of one cluster does not hide the loss in another
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="ottla-eu", instance="a"}', values: '0x30'}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaNoActiveController", job="ottla-eu"}', value: 1}

  - name: only a group with members and lag and no commits is stalled
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_consumergroup_lag{job="ottla", instance="a", consumergroup="stalled", topic="t", partition="0"}', values: '50x30'}
      - {series: 'kafka_consumergroup_current_offset{job="ottla", instance="a", consumergroup="stalled", topic="t", partition="0"}', values: '7x30'}
      - {series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="stalled"}', values: '1x30'}
      - {series: 'kafka_consumergroup_lag{job="ottla", instance="a", consumergroup="moving", topic="t", partition="0"}', values: '50x30'}
      - {series: 'kafka_consumergroup_current_offset{job="ottla", instance="a", consumergroup="moving", topic="t", partition="0"}', values: '7+5x30'}
      - {series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="moving"}', values: '1x30'}
      - {series: 'kafka_consumergroup_lag{job="ottla", instance="a", consumergroup="stopped", topic="t", partition="0"}', values: '50x30'}
      - {series: 'kafka_consumergroup_current_offset{job="ottla", instance="a", consumergroup="stopped", topic="t", partition="0"}', values: '7x30'}
      - {series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="stopped"}', values: '0x30'}
      - {series: 'kafka_consumergroup_lag{job="ottla", instance="a", consumergroup="marker", topic="t", partition="0"}', values: '1x30'}
      - {series: 'kafka_consumergroup_current_offset{job="ottla", instance="a", consumergroup="marker", topic="t", partition="0"}', values: '7x30'}
      - {series: 'kafka_consumergroup_members{job="ottla", instance="a", consumergroup="marker"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, consumergroup) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaGroupStalled", consumergroup="stalled"}', value: 1}

  - name: large and unknown lag are reported
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_quorum_connected{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="large", topic="t"}', values: '10001x30'}
      - {series: 'kafka_consumergroup_lag_sum{job="ottla", instance="a", consumergroup="small", topic="t"}', values: '10000x30'}
      - {series: 'ottla_consumergroup_stale_partitions{job="ottla", instance="a", consumergroup="small", topic="t"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, consumergroup) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaGroupLagging", consumergroup="large"}', value: 1}
          - {labels: '{alertname="OttlaGroupLagUnknown", consumergroup="small"}', value: 1}

  - name: failing dead letters are reported
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_dead_letter_failing_partitions{job="ottla", instance="a"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaDeadLettersFailing"}', value: 1}

  - name: new dead letters are reported
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_dead_letters_total{job="ottla", instance="a"}', values: '0x4 1x25'}
      - {series: 'ottla_dead_letters_total{job="ottla", instance="b"}', values: '7x30'}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaDeadLetters", instance="a"}', value: 1}

  - name: uploads are reported after five minutes without progress
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_tiered_upload_lag_seconds{job="ottla", instance="a"}', values: '0+60x30'}
      - {series: 'ottla_tiered_upload_lag_seconds{job="ottla", instance="b"}', values: '20x30'}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaUploadsStalled", instance="a"}', value: 1}

  - name: detached records are reported for their topic until they are deleted
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x10'}
      - {series: 'ottla_tiered_detached_bytes{job="ottla", instance="a", topic="orders"}', values: '0 4096x3 0x5'}
      - {series: 'ottla_tiered_detached_bytes{job="ottla", instance="a", topic="intact"}', values: '0x10'}
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname, topic) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaRecordsDetached", topic="orders"}', value: 1}
      - eval_time: 6m
        expr: ALERTS{alertname="OttlaRecordsDetached"}
        exp_samples: []

  - name: a standby is reported if its mirror lags or stops, or if its group offsets are old
    interval: 1m
    input_series:
      - {series: 'up{job="mirror", instance="stopped"}', values: '1 1 0x8'}
      - {series: 'ottla_mirror_lag_seconds{job="mirror", instance="stopped"}', values: '0 0 stale'}
      - {series: 'ottla_mirror_lag_seconds{job="alone", instance="removed"}', values: '0 0 stale'}
      - {series: 'ottla_mirror_lag_seconds{job="mirror", instance="replaced"}', values: '0 0 stale'}
      - {series: 'ottla_mirror_lag_seconds{job="mirror", instance="slow"}', values: '90x10'}
      - {series: 'ottla_mirror_group_offsets_age_seconds{job="mirror", instance="slow"}', values: '90x10'}
      - {series: 'ottla_mirror_lag_seconds{job="mirror", instance="blocked"}', values: '0x10'}
      - {series: 'ottla_mirror_group_offsets_age_seconds{job="mirror", instance="blocked"}', values: '90x10'}
      - {series: 'ottla_mirror_lag_seconds{job="mirror", instance="healthy"}', values: '0x10'}
      - {series: 'ottla_mirror_group_offsets_age_seconds{job="mirror", instance="healthy"}', values: '1x10'}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaStandbyBehind", instance="stopped"}', value: 1}
          - {labels: '{alertname="OttlaStandbyBehind", instance="removed"}', value: 1}
          - {labels: '{alertname="OttlaStandbyBehind", instance="slow"}', value: 1}
          - {labels: '{alertname="OttlaStandbyOffsetsOld", instance="blocked"}', value: 1}

  - name: certificates are reported two weeks before they expire
    interval: 1m
    input_series:
      - {series: 'up{job="ottla", instance="a"}', values: '1x30'}
      - {series: 'ottla_certificate_expiry_timestamp_seconds{job="ottla", instance="a", listener="13-days"}', values: '1123200x30'}
      - {series: 'ottla_certificate_expiry_timestamp_seconds{job="ottla", instance="a", listener="15-days"}', values: '1296000x30'}
      - {series: 'ottla_tls_reload_failed{job="ottla", instance="a", listener="15-days"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, listener) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaCertificateExpiring", listener="13-days"}', value: 1}
          - {labels: '{alertname="OttlaTlsReloadFailed", listener="15-days"}', value: 1}

  - name: a job with another name is reported
    interval: 1m
    input_series:
      - {series: 'up{job="kafka", instance="a"}', values: '1x30'}
    promql_expr_test:
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="OttlaNotScraped"}', value: 1}
