# Alerts for Prometheus: name this file in `rule_files` of prometheus.yml.
groups:
  - name: aeorsync
    rules:
      - alert: AeorsyncDown
        expr: up{job="aeorsync"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not respond"
      # One alert for each entry of the attention list, however many nodes list it.
      - alert: AeorsyncNeedsAttention
        expr: max by (job, cause, node) (aeorsync_attention) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.cause }} needs attention; aeorsync status says what to do"
      - alert: AeorsyncPeerFailed
        expr: aeorsync_peer_presence{presence="failed"} * on (instance, peer) group_left (name) aeorsync_peer_info == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} receives no heartbeats from {{ $labels.name }}"
      - alert: AeorsyncNotInStep
        expr: aeorsync_healthy == 0
        for: 5m
        annotations:
          summary: "a peer sends nothing to {{ $labels.instance }}; GET /sync/status there has the reason"
      - alert: AeorsyncLag
        expr: aeorsync_peer_lag_seconds * on (instance, peer) group_left (name) aeorsync_peer_info > 300
        annotations:
          summary: "{{ $labels.instance }} is behind {{ $labels.name }}: the peer connection is too slow or stalled"
      - alert: AeorsyncDiskSoonFull
        expr: aeorsync_room_bytes < 1e9
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free space left"
      - alert: AeorsyncConflicts
        expr: max(aeorsync_conflicts) > 0
        for: 1h
        annotations:
          summary: "{{ $value }} files have unresolved conflicts"
      - alert: AeorsyncSlowDisk
        expr: histogram_quantile(0.99, rate(aeorsync_commit_seconds_bucket[5m])) > 1
        for: 5m
        annotations:
          summary: "the disk of {{ $labels.instance }} takes over a second to store a write"
      - alert: AeorsyncWritesWait
        expr: aeorsync_writer_queue > 1000
        annotations:
          summary: "{{ $labels.instance }} receives writes faster than its disk can store them"
      - alert: AeorsyncErrors
        expr: rate(aeorsync_http_requests_total{status="5xx"}[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} returns server errors; see its log"
      - alert: AeorsyncManyFiles
        expr: aeorsync_process_open_fds / aeorsync_process_max_fds > 0.8
        annotations:
          summary: "{{ $labels.instance }} has many files open: raise LimitNOFILE="
