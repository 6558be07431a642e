// Package sim simulates clusters of up to thousands of nodes on one event loop, with the gossip and
// the balancer of mosixd. Its one invariant: the same Config always gives the same Result. The
// package reads no clock, and all random numbers depend on the seed only.
//
// The jobs on a node share its processors equally (processor sharing). A job is a process with one
// thread that computes until its work is done. Its home is the node where it was started. A move
// stops it for a fixed time plus the time to copy its memory. All times are on the simulated clock,
// which starts at 0. Work is in CPU seconds of a standard processor.
package sim
