# Alerts for brokers that Prometheus scrapes in a job named barnabas. See docs/guides/single-node.md.
groups:
  - name: barnabas
    rules:
      - alert: BarnabasDown
        expr: up{job="barnabas"} == 0 or absent(up{job="barnabas"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The broker does not respond. Read `journalctl -u barnabas`.

      - alert: BarnabasRestarting
        expr: changes(process_start_time_seconds{job="barnabas"}[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: The broker keeps restarting. Its log has the reason for each shutdown.

      - alert: BarnabasDiskLow
        expr: barnabas_disk_free_bytes / barnabas_disk_total_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.logDirectory }} has less than 15% free. Lower a retention, or add space.

      - alert: BarnabasDiskFull
        expr: barnabas_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.logDirectory }} is full and takes no records. Delete a topic, or lower a retention.

      - alert: BarnabasLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: A log directory has failed. Check its disk.

      - alert: BarnabasCertificateExpiring
        expr: barnabas_certificate_expiry_timestamp_seconds - time() > 0 < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of listener {{ $labels.listener }} expires within 14 days. Renew and reload it.

      - alert: BarnabasCertificateExpired
        expr: barnabas_certificate_expiry_timestamp_seconds <= time()
        labels: {severity: critical}
        annotations:
          summary: A certificate of listener {{ $labels.listener }} has expired. Renew and reload it.

      - alert: BarnabasCorruptLog
        expr: barnabas_damaged_logs > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A partition is corrupt and was not repaired. /health/ready names it.

      - alert: BarnabasRepairedLog
        expr: increase(barnabas_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The broker has repaired corruption. Its disk may be failing.

      - alert: BarnabasCompactionFailed
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A partition cannot be compacted, so it grows. The broker's log names it.

      - alert: BarnabasTransactionOpen
        expr: barnabas_transaction_oldest_open_seconds > 1200
        labels: {severity: warning}
        annotations:
          summary: A transaction has blocked read_committed consumers for 20 minutes. Run `barnabas transactions list`.

      - alert: BarnabasBackupOld
        expr: barnabas_last_backup_timestamp_seconds == 0 or time() - barnabas_last_backup_timestamp_seconds > 26 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: No backup is newer than 26 hours. Read `journalctl -u barnabas-backup`.

      # The consumer alerts drop `cause` and `instance`, so that another cause or coordinator does not restart `for`.
      - alert: BarnabasConsumerStalled
        expr: max without (status, cause, instance) (barnabas_group_status{status="stuck"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.consumergroup }} is stuck. Run `barnabas explain group`.

      - alert: BarnabasConsumerBehind
        # A group that alternates between behind and stuck or unknown counts too, as one that commits rarely does.
        expr: >-
          max without (status, cause, instance)
          (barnabas_group_status{status=~"behind|stuck"} or barnabas_group_status{cause="records_waiting"})
          and max without (status, cause, instance) (max_over_time(barnabas_group_status{status="behind"}[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.consumergroup }} is falling behind. Run `barnabas explain group`.

      - alert: BarnabasConsumerUnknown
        # A group that alternates between unknown and stuck counts too, as one whose members keep restarting may.
        expr: >-
          max without (status, cause, instance)
          (barnabas_group_status{cause="records_waiting"} or barnabas_group_status{status="stuck"})
          and max without (status, cause, instance) (max_over_time(barnabas_group_status{cause="records_waiting"}[5m]))
        for: 30m
        labels: {severity: info}
        annotations:
          summary: Records wait for group {{ $labels.consumergroup }}, and nothing shows that it processes them. Run `barnabas explain group`.

      - alert: BarnabasGroupsNotChecked
        expr: barnabas_group_status_age_seconds > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The status of groups is out of date, so the consumer alerts cannot fire. Read the broker's log.
