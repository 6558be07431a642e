// Package contain tests processes in containers and sandboxes, and under limits. Its one invariant: a
// process is confined by the real kernel or engine, and its answers are compared with those at home.
package contain
