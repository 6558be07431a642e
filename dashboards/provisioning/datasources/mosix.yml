apiVersion: 1
datasources:
  - name: mosix
    type: prometheus
    access: proxy
    url: http://localhost:9090
