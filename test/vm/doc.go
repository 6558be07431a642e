// Package vm starts virtual machines with other kernels. qemu emulates the machine, and the init
// program of this package runs what the test asks for. Boot starts a bare machine, and StartPair a
// cluster of two with Debian and systemd. Its one invariant: after Down nothing of the machine
// remains, and its network reaches only what the qemu command itself can reach.
package vm
