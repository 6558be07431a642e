package kern

import "golang.org/x/sys/unix"

// Part is a thing that processes can share. The values are those of kcmp(2).
type Part uintptr

// The parts.
const (
	AddressSpace    Part = 1
	DescriptorTable Part = 2
)

// Order compares a part of two processes, for sorting. It returns 0 if they share it.
func (p Part) Order(a, b int) (int, error) {
	const less = 1
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(a), uintptr(b), uintptr(p), 0, 0, 0)
	switch {
	case errno != 0:
		return 0, errno
	case order == less:
		return -1, nil
	}
	return int(order), nil
}
