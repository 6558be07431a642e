apiVersion: 1
providers:
  - name: mosix
    type: file
    options:
      path: /usr/share/mosix/dashboards
