global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [rules.yml]
scrape_configs:
  - job_name: mosix
    static_configs:
      - targets: ["n1:9464", "n2:9464", "n3:9464"] # your nodes
    relabel_configs: # the dashboard shows the label instance
      - {source_labels: [__address__], regex: "(.*):[0-9]+", target_label: instance}
