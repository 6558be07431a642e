// Package usage tests the parts of mosix that people use directly: packages, live views, commands for
// other nodes, the doctor, the queue, alerts and bindings. Its one invariant: each test uses the real
// counterpart, such as dpkg, a terminal, a browser or Prometheus.
package usage
