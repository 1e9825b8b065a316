# Alert rules for Prometheus (rule_files) about Tidemark servers that are scraped by a job whose name begins with tidemark.
# A job is one cluster. Each rule links to its runbook in docs/. "page" needs somebody now, "ticket" this week.
groups:
  - name: tidemark
    rules:
      - alert: TidemarkDown
        expr: up{job=~"tidemark.*"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/when-it-breaks/troubleshooting.md#the-server-does-not-answer

      - alert: TidemarkMetricsOmitted
        # The rules on those metrics cannot fire meanwhile.
        expr: tidemark_metrics_omitted > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "a part of {{ $labels.instance }} hangs or is overloaded, so its scrapes lack {{ $labels.metric }}"
          runbook: docs/when-it-breaks/troubleshooting.md#the-server-does-not-answer

      - alert: TidemarkNodeMissing
        # A pod that is deleted or cannot be scheduled is no target, so TidemarkDown misses it.
        expr: max by (job) (tidemark_cluster_nodes - tidemark_cluster_nodes_active) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the cluster has been without {{ $value }} of its nodes for five minutes; tidemark cluster names them"
          runbook: docs/running-it/monitoring.md#a-node-is-missing

      - alert: TidemarkNoTargets
        expr: max by (job) (max_over_time(up{job=~"tidemark.*"}[1h])) unless max by (job) (up{job=~"tidemark.*"})
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Prometheus no longer finds any node of {{ $labels.job }}"
          runbook: docs/running-it/monitoring.md#a-node-is-missing

      - alert: TidemarkQuorumLost
        expr: max by (job) (tidemark_etcd_voters_may_fail) < 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "most of etcd's voters are down, so nothing fails over and writes to tables wait"
          runbook: docs/running-it/monitoring.md#etcd-has-no-quorum

      - alert: TidemarkVoterMissing
        expr: min by (job) (tidemark_etcd_voters - tidemark_etcd_voters_answering + tidemark_etcd_voters_joining) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} of etcd's voters do not answer or have not joined"
          runbook: docs/running-it/monitoring.md#etcd-has-no-quorum

      - alert: TidemarkEtcdAlarm
        expr: max by (job) (tidemark_etcd_alarms > 0 and tidemark_etcd_voters_may_fail >= 0)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "etcd refuses changes of the metadata; tidemark cluster says why"
          runbook: docs/running-it/monitoring.md#etcd-has-raised-an-alarm

      - alert: TidemarkNotReady
        expr: tidemark_node_ready == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} runs and serves nobody; /readyz says what it waits for"
          runbook: docs/when-it-breaks/troubleshooting.md#start-up-is-slow

      - alert: TidemarkMetadataStopped
        expr: tidemark_meta_stopped == 1
        labels: {severity: page}
        annotations:
          summary: "the metadata log of {{ $labels.instance }} has stopped: the server must be started again"
          runbook: docs/when-it-breaks/troubleshooting.md#the-server-does-not-answer

      - alert: TidemarkPartitionsFailed
        expr: tidemark_node_partitions_failed > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} accept no records; /readyz names them"
          runbook: docs/when-it-breaks/troubleshooting.md#a-partition-refuses-appends

      - alert: TidemarkDamagedBatches
        expr: tidemark_kafkalog_damaged_batches_total > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} found records damaged that were on disk"
          runbook: docs/when-it-breaks/recovery.md#corrupt-records

      - alert: TidemarkReadsFail
        expr: increase(tidemark_partition_read_failures_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot read records from its disk or the object store; its log says which"
          runbook: docs/when-it-breaks/troubleshooting.md#a-partition-refuses-appends

      - alert: TidemarkFilesSetAside
        expr: tidemark_node_files_set_aside_total > 0 or tidemark_kafkalog_files_set_aside_total > 0 or tidemark_kafkalog_damaged_indexes_total > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} found files damaged and goes on without them: look at the disk"
          runbook: docs/when-it-breaks/recovery.md#corrupt-files

      - alert: TidemarkLogsBehind
        expr: tidemark_kafkalog_logs_behind_total > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} found logs shorter than they are known to have been: files are missing"
          runbook: docs/when-it-breaks/recovery.md#restore-from-a-copy

      - alert: TidemarkLowDisk
        expr: tidemark_node_low_disk == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses producers because its disk is nearly full"
          runbook: docs/when-it-breaks/troubleshooting.md#the-disk-is-full

      - alert: TidemarkDiskFillsUp
        expr: predict_linear(tidemark_disk_free_bytes[6h], 24 * 3600) < tidemark_disk_reserve_bytes and tidemark_disk_free_bytes < 0.4 * tidemark_disk_size_bytes
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "at the rate of the last six hours the disk of {{ $labels.instance }} reaches its reserve within a day"
          runbook: docs/when-it-breaks/troubleshooting.md#the-disk-is-full

      - alert: TidemarkProduceSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tidemark_kafka_request_duration_seconds_bucket{api="Produce"}[5m]))) > 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "one in a hundred produce requests to {{ $labels.instance }} takes more than a second"
          runbook: docs/when-it-breaks/troubleshooting.md#producers-are-slow

      - alert: TidemarkSyncSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(tidemark_partition_sync_duration_seconds_bucket[5m]))) > 0.5
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "one in a hundred fsyncs on {{ $labels.instance }} takes more than half a second"
          runbook: docs/when-it-breaks/troubleshooting.md#producers-are-slow

      - alert: TidemarkGroupBehind
        # Kept generic: a lag that is fine for one group is not for another. Copy it with your groups and numbers.
        expr: tidemark_group_lag_records > 100000 and deriv(tidemark_group_lag_records[15m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "group {{ $labels.group }} is {{ $value }} records behind and falls further back"
          runbook: docs/when-it-breaks/troubleshooting.md#a-group-falls-behind

      - alert: TidemarkConnectionsRefused
        expr: increase(tidemark_kafka_connections_refused_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refused connections because of {{ $labels.limit }}"
          runbook: docs/when-it-breaks/troubleshooting.md#limits

      - alert: TidemarkPartitionsNearLimit
        expr: tidemark_node_partitions > 0.9 * tidemark_node_partitions_limit and tidemark_node_partitions_limit > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has nine tenths of the partitions that it may have"
          runbook: docs/when-it-breaks/troubleshooting.md#limits

      - alert: TidemarkDescriptorsNearLimit
        expr: process_open_fds{job=~"tidemark.*"} > 0.9 * process_max_fds{job=~"tidemark.*"}
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has nine tenths of its descriptors open"
          runbook: docs/when-it-breaks/troubleshooting.md#limits

      - alert: TidemarkPanics
        expr: increase(tidemark_kafka_panics_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "handling a request panicked on {{ $labels.instance }}; the log has the stack"
          runbook: docs/when-it-breaks/troubleshooting.md#report-a-bug

      - alert: TidemarkUpkeepFails
        expr: increase(tidemark_partition_maintenance_failures_total[1h]) > 0 or increase(tidemark_node_checkpoint_failures_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "retention or checkpoints fail on {{ $labels.instance }}; the log says why"
          runbook: docs/when-it-breaks/troubleshooting.md#retention-or-checkpoints-fail

      - alert: TidemarkStreamsFailed
        expr: increase(tidemark_stream_engine_failures_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: "streams on {{ $labels.instance }} stopped accepting appends ({{ $labels.reason }}); the log says why"
          runbook: docs/running-it/object-store.md#what-to-watch

      - alert: TidemarkDeadLogNotTakenOver
        expr: tidemark_stream_dead_logs > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot take over the streams of a dead node; the log says why"
          runbook: docs/running-it/object-store.md#what-to-watch

      - alert: TidemarkObjectStoreUnreachable
        # Calls fail, time out or hang, and none succeeds. "for" exceeds the range, so that one cancelled call on an idle node is no alert.
        # An upload can be created and aborted without a request. The last part is for one kind of call, which a node then tests all the time.
        expr: |
          (
            sum by (job, instance) (rate(tidemark_objstore_requests_total{result=~"cancelled|throttled|transient|denied|failed"}[2m])) > 0
            or sum by (job, instance) (tidemark_stream_store_calls) > 0
          )
          unless sum by (job, instance) (rate(tidemark_objstore_requests_total{result=~"ok|exists|not_found", call!~"create|abort"}[2m])) > 0
          or sum by (job, instance) (
            sum by (job, instance, call) (rate(tidemark_objstore_requests_total{result=~"cancelled|throttled|transient|denied|failed", call=~"put|get|list"}[2m])) > 0
            unless sum by (job, instance, call) (rate(tidemark_objstore_requests_total{result=~"ok|exists|not_found"}[2m])) > 0
          )
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "no call of {{ $labels.instance }} to the object store has succeeded for five minutes"
          runbook: docs/running-it/monitoring.md#the-object-store-is-unreachable

      - alert: TidemarkObjectStoreFails
        expr: increase(tidemark_objstore_requests_total{result=~"throttled|transient|denied|failed"}[10m]) > 10
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the object store answers {{ $labels.instance }} with {{ $labels.result }} to {{ $labels.call }}"
          runbook: docs/running-it/object-store.md#what-to-watch

      - alert: TidemarkTransactionStuck
        expr: tidemark_txn_oldest_open_seconds > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a transaction on {{ $labels.instance }} has held back read_committed consumers for over 15 minutes"
          runbook: docs/topics/transactions.md#a-consumer-is-stuck

      - alert: TidemarkTimestampsInTheFuture
        expr: increase(tidemark_partition_future_timestamps_total[1d]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "retention on {{ $labels.instance }} keeps segments of {{ $labels.topic }}-{{ $labels.partition }} because of timestamps in the future"
          runbook: docs/when-it-breaks/troubleshooting.md#the-disk-is-full

      - alert: TidemarkPartitionsWithoutLeader
        # A single node has only the last of these metrics.
        expr: max by (job) (tidemark_cluster_partitions_offline + tidemark_cluster_buckets_offline or tidemark_tablet_offline_buckets) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions or buckets have no leader"
          runbook: docs/running-it/cluster.md#offline-partitions

      - alert: TidemarkUnderMinInSync
        expr: max by (job) (tidemark_cluster_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions refuse acks=all"
          runbook: docs/running-it/cluster.md#replicas

      - alert: TidemarkUnderReplicated
        expr: max by (job) (tidemark_cluster_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} partitions have a replica out of sync"
          runbook: docs/running-it/cluster.md#when-something-fails

      - alert: TidemarkNoController
        expr: sum by (job) (tidemark_cluster_controller) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "the cluster has no controller, so nothing fails over; check etcd"
          runbook: docs/running-it/cluster.md#when-something-fails

      - alert: TidemarkCompactionFails
        expr: tidemark_cleaner_uncleanable_partitions > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} partitions, which keep growing; the log says why"
          runbook: docs/topics/compaction.md#when-a-pass-fails

      - alert: TidemarkCertificateExpires
        expr: (tidemark_security_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the TLS certificate of {{ $labels.instance }} expires within 14 days"
          runbook: docs/running-it/security.md#certificates

      - alert: TidemarkJobFails
        # It covers every kind of job. The rules below add a name, or more urgency, for some kinds.
        expr: max by (job, kind) (sum by (job, instance, kind) (tidemark_jobs{state=~"failing|unknown"})) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "a background job of the kind {{ $labels.kind }} is failing or has no running node; tidemark jobs says which and why"
          runbook: docs/running-it/monitoring.md#a-job-is-failing

      - alert: TidemarkJobHoldsRecords
        # Writes are refused only once such jobs hold ten times as much. A paused job counts too.
        expr: tidemark_job_held_bytes > on (job, instance) group_left () (tidemark_disk_free_bytes - tidemark_disk_reserve_bytes) / 10
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} is far behind, and {{ $labels.instance }} keeps {{ $value | humanize1024 }}B for it; let it catch up, or delete it"
          runbook: docs/running-it/monitoring.md#a-job-holds-records

      - alert: TidemarkJobStopsWrites
        expr: tidemark_job_stops_writes == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses writes to the source of {{ $labels.kind }} {{ $labels.name }}, whose unread records fill the disk"
          runbook: docs/running-it/monitoring.md#a-job-holds-records

      - alert: TidemarkLakeFails
        expr: max by (job, table) (tidemark_lake_failing) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the Iceberg copy of {{ $labels.table }} gets no new rows; 'tidemark table describe' says why"
          runbook: docs/running-it/monitoring.md#a-lake-fails-or-is-behind

      - alert: TidemarkLakeIsBehind
        expr: tidemark_lake_lag_seconds - tidemark_lake_freshness_seconds > 900
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the Iceberg copy of {{ $labels.table }} is behind; 'tidemark table describe' says why"
          runbook: docs/running-it/monitoring.md#a-lake-fails-or-is-behind

      - alert: TidemarkClockIsWrong
        # A node that starts without the others waits ten minutes for them.
        expr: tidemark_clock_trusted == 0
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from the others, so it removes nothing by age and its disk may fill"
          runbook: docs/running-it/clocks.md#a-nodes-clock-is-wrong

      - alert: TidemarkStoreClockIsWrong
        expr: max by (job) (abs(tidemark_clock_store_offset_seconds)) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the object store's clock differs from the nodes' by {{ $value | humanizeDuration }}"
          runbook: docs/running-it/clocks.md#the-stores-clock-is-wrong

      - alert: TidemarkMetadataClockIsAhead
        expr: max by (job) (tidemark_clock_metadata_offset_seconds) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "the metadata's clock is ahead by {{ $value | humanizeDuration }}, so unused objects are not deleted"
          runbook: docs/running-it/clocks.md#after-a-clock-was-ahead

      - alert: TidemarkTieringFails
        expr: rate(tidemark_tier_failures_total[10m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot copy or expire tiered segments, so its disk may fill; the log says why"
          runbook: docs/topics/tiered-storage.md#when-the-store-is-unavailable

      - alert: TidemarkMirrorFails
        expr: tidemark_mirror_partitions_failing + tidemark_mirror_problems > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "mirror {{ $labels.mirror }} does not copy everything; tidemark mirror describe says why"
          runbook: docs/import.md#when-a-mirror-stops

      - alert: TidemarkMirrorFallsBehind
        expr: tidemark_mirror_lag_records > 10000 and deriv(tidemark_mirror_lag_records[15m]) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "mirror {{ $labels.mirror }} copies {{ $labels.topic }} more slowly than it is written"
          runbook: docs/import.md#when-a-mirror-stops

      - alert: TidemarkCaptureRetainsWAL
        expr: tidemark_capture_retained_wal_bytes > 5 * 1024 * 1024 * 1024
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "PostgreSQL keeps over 5 GiB of WAL for capture {{ $labels.capture }}, so its disk may fill"
          runbook: docs/tables/postgres.md#retained-wal

      - alert: TidemarkCaptureFails
        expr: tidemark_capture_failing > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "capture {{ $labels.capture }} is failing, and its source keeps WAL; tidemark capture describe says why"
          runbook: docs/tables/postgres.md#when-a-capture-stops

      - alert: TidemarkCapturedTableStopped
        expr: tidemark_capture_tables{state="stopped"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a table of capture {{ $labels.capture }} is stopped; tidemark capture describe says how to mend it"
          runbook: docs/tables/postgres.md#when-a-capture-stops

      - alert: TidemarkIngestionStalled
        expr: tidemark_ingest_stalled > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "ingestion {{ $labels.ingestion }} is failing or was paused by a record; tidemark ingest describe says why"
          runbook: docs/tables/ingest-errors.md#when-an-ingestion-stalls

      - alert: TidemarkIngestionFallsBehind
        expr: tidemark_ingest_lag_records > 100000 and deriv(tidemark_ingest_lag_records[15m]) > 0 and tidemark_ingest_paused == 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "ingestion {{ $labels.ingestion }} is {{ $value }} records behind, and the lag grows"
          runbook: docs/tables/ingest.md#guarantees-and-limits

      - alert: TidemarkIngestionLeavesOutRecords
        expr: increase(tidemark_ingest_errors_total[15m]) > 0 or increase(tidemark_ingest_missed_records_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "records of ingestion {{ $labels.ingestion }} did not fit, or expired before they were read; its errors table lists them"
          runbook: docs/tables/ingest-errors.md#records-that-do-not-fit
