# Alerts for brokers that Prometheus scrapes in a job named barnabas. See docs/guides/single-node.md.
# A failed scrape ends every series, so the rules take the last value of five minutes.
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
        expr: last_over_time(barnabas_disk_free_bytes[5m]) / last_over_time(barnabas_disk_total_bytes[5m]) < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.logDirectory }} has less than 15% free. Lower a retention, or add space.

      - alert: BarnabasDiskFull
        expr: last_over_time(barnabas_disk_full[5m]) == 1
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.logDirectory }} is full and takes no records. Delete a topic, or lower a retention.

      - alert: BarnabasLogDirectoryOffline
        expr: last_over_time(kafka_log_logmanager_offlinelogdirectorycount[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A log directory has failed. Check its disk.

      - alert: BarnabasCertificateExpiring
        expr: last_over_time(barnabas_certificate_expiry_timestamp_seconds[5m]) - time() > 0 < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of listener {{ $labels.listener }} expires within 14 days. Renew and reload it.

      - alert: BarnabasCertificateExpired
        expr: last_over_time(barnabas_certificate_expiry_timestamp_seconds[5m]) <= time()
        labels: {severity: critical}
        annotations:
          summary: A certificate of listener {{ $labels.listener }} has expired. Renew and reload it.

      - alert: BarnabasCorruptLog
        expr: last_over_time(barnabas_damaged_logs[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A partition is corrupt and was not repaired. /health/ready names it.

      - alert: BarnabasRepairedLog
        expr: increase(barnabas_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The broker has repaired corruption. Its disk may be failing.

      # After a restart, the cleaner must fail again. So this one stays on for 10 more minutes.
      - alert: BarnabasCompactionFailed
        expr: >-
          last_over_time(kafka_log_logcleanermanager_uncleanable_partitions_count[5m]) > 0
          or max_over_time(kafka_log_logcleanermanager_uncleanable_partitions_count[10m]) > 0
            and on (job, instance, logDirectory) ALERTS{alertname="BarnabasCompactionFailed", alertstate="firing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A partition cannot be compacted, so it grows. The broker's log names it.

      - alert: BarnabasTransactionOpen
        expr: last_over_time(barnabas_transaction_oldest_open_seconds[5m]) > 1200
        labels: {severity: warning}
        annotations:
          summary: A transaction has blocked read_committed consumers for 20 minutes. Run `barnabas transactions list`.

      - alert: BarnabasBackupOld
        expr: >-
          last_over_time(barnabas_last_backup_timestamp_seconds[5m]) == 0
          or time() - last_over_time(barnabas_last_backup_timestamp_seconds[5m]) > 26 * 3600
          or up{job="barnabas"} == 1 unless on (job, instance) last_over_time(barnabas_last_backup_timestamp_seconds[5m])
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: No backup is newer than 26 hours. Read `journalctl -u barnabas-backup`. A cluster needs another kind of backup.

      # Each broker of a cluster has its own verdict, and the worst one counts.
      - alert: BarnabasClusterRefusing
        expr: max by (job) (last_over_time(barnabas_cluster_health[5m])) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster refuses work. Run `barnabas cluster health`.

      - alert: BarnabasClusterAtRisk
        expr: max by (job) (last_over_time(barnabas_cluster_health[5m])) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: One more failure would stop the cluster's work. Run `barnabas cluster health`.

      # One series for each group, so that another cause or coordinator does not restart `for`:
      # 3 is stuck, 2 behind, 1 waiting records that cannot be judged, 0.5 catching up, and 0 anything else.
      - record: consumergroup:barnabas_group_status:level
        expr: >-
          max without (status, cause, instance) (
            3 * barnabas_group_status{status="stuck"}
            or 2 * barnabas_group_status{status="behind"}
            or 1 * barnabas_group_status{cause="records_waiting"}
            or 0.5 * barnabas_group_status{cause="catching_up"}
            or 0 * barnabas_group_status{cause!="not_checked"}
          )

      - record: consumergroup:barnabas_group_status:behind5m
        expr: max without (status, cause, instance) (max_over_time(barnabas_group_status{status="behind"}[5m]))

      # A restart makes a broker forget a group's history. So these two stay on while records wait unjudged.
      # If a stuck group moves again but stays behind, the first one stays on until the second one fires.
      # Their conditions are recorded, because ALERTS also has the labels that you add to an alert.
      - record: consumergroup:barnabas_group_status:stalled
        expr: >-
          last_over_time(consumergroup:barnabas_group_status:level[3m]) == 3
          or last_over_time(consumergroup:barnabas_group_status:level[3m]) == 1
            and max_over_time(consumergroup:barnabas_group_status:level[3m]) == 3
          or last_over_time(consumergroup:barnabas_group_status:level[10m]) >= 1
            and consumergroup:barnabas_group_status:stalled
            and on (job, consumergroup) ALERTS{alertname="BarnabasConsumerStalled", alertstate="firing"}
            unless (
              last_over_time(consumergroup:barnabas_group_status:level[10m]) == 2
              and consumergroup:barnabas_group_status:behind
            )

      - alert: BarnabasConsumerStalled
        expr: consumergroup:barnabas_group_status:stalled
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.consumergroup }} is stuck. Run `barnabas explain group`.

      # Behind for 10 minutes. A lag that falls between two bursts neither restarts them nor ends the alert.
      - record: consumergroup:barnabas_group_status:behind
        expr: >-
          last_over_time(consumergroup:barnabas_group_status:level[3m]) >= 1
            and min_over_time(consumergroup:barnabas_group_status:level[10m]) > 0
            and consumergroup:barnabas_group_status:behind5m
            and consumergroup:barnabas_group_status:behind5m offset 5m
            and consumergroup:barnabas_group_status:behind5m offset 10m
          or (
            last_over_time(consumergroup:barnabas_group_status:level[10m]) >= 1
            or last_over_time(consumergroup:barnabas_group_status:level[10m]) > 0
              and consumergroup:barnabas_group_status:behind5m
          ) and consumergroup:barnabas_group_status:behind

      - alert: BarnabasConsumerBehind
        expr: consumergroup:barnabas_group_status:behind
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.consumergroup }} is too far behind, or falling behind. Run `barnabas explain group`.

      - alert: BarnabasConsumerUnknown
        expr: last_over_time(consumergroup:barnabas_group_status:level[3m]) == 1
        for: 30m
        labels: {severity: info}
        annotations:
          summary: Records wait for group {{ $labels.consumergroup }}, and nothing shows that it processes them. Run `barnabas explain group`.

      - alert: BarnabasGroupsNotChecked
        expr: last_over_time(barnabas_group_status_age_seconds[5m]) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The status of groups is out of date, so the consumer alerts cannot fire. Read the broker's log.
