# Recording and alert rules for Prometheus. Each result has the label node.
groups:
  - name: mosix
    rules:
      - record: node:mosix_load:now
        expr: mosix_load * on (instance, job) group_left (node) mosix_node_info
      - record: node:mosix_moves:rate5m
        expr: >
          sum by (instance, job, result) (rate(mosix_moves_total{direction=~"out|home"}[5m]))
          * on (instance, job) group_left (node) mosix_node_info
      - record: node:mosix_move_freeze_seconds:p95_5m
        expr: >
          (histogram_quantile(0.95, sum by (instance, job, le) (rate(mosix_move_freeze_seconds_bucket{direction=~"out|home"}[5m]))) >= 0)
          * on (instance, job) group_left (node) mosix_node_info

      - alert: MosixAgentDown
        # An agent that is down has no mosix_node_info, so node is a copy of instance.
        expr: label_replace(up{job="mosix"} == 0, "node", "$1", "instance", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.node }} does not answer Prometheus. Run mosixctl doctor there."
      - alert: MosixNodeAlone
        expr: (mosix_alone == 1) * on (instance, job) group_left (node) mosix_node_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} sees no other node. Run mosixctl doctor there."
      - alert: MosixCertificateEnds
        expr: >
          (mosix_certificate_expiry_timestamp_seconds - time() < 30 * 86400)
          * on (instance, job) group_left (node) mosix_node_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.node }} ends in {{ $value | humanizeDuration }}. mosixctl status there says how to renew it."
      - alert: MosixHostSilent
        expr: (mosix_away_silent > 0) * on (instance, job) group_left (node) mosix_node_info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Processes of {{ $labels.node }} are on a host that does not answer. mosixctl ps there says when they will be lost."
      - alert: MosixGuestsLost
        expr: >
          (sum by (instance, job) (increase(mosix_moves_total{cause="lost"}[30m])) > 0)
          * on (instance, job) group_left (node) mosix_node_info
        labels: {severity: critical}
        annotations:
          summary: "Processes of {{ $labels.node }} were lost with their host. mosixctl moves there lists them."
      - alert: MosixTakeover
        expr: (increase(mosix_takeovers_total[30m]) > 0) * on (instance, job) group_left (node) mosix_node_info
        labels: {severity: info}
        annotations:
          summary: "Processes of {{ $labels.node }} lost their host, and continue at home. mosixctl moves there names the host."
      - alert: MosixOwnerDisturbed
        expr: >
          (mosix_guests > 0 and mosix_owner_present == 1)
          * on (instance, job) group_left (node) mosix_node_info
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The owner of {{ $labels.node }} is at the machine, and guests have not left. sudo mosixctl expel there says why."
