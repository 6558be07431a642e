package homeproxy

// Device is a device that is the same on every node: a host reads and writes it without asking
// home.
type Device uint8

// The devices.
const (
	NoDevice     Device = iota
	NullDevice          // /dev/null
	ZeroDevice          // /dev/zero
	RandomDevice        // /dev/urandom
)

// DeviceOf returns the device with these numbers.
func DeviceOf(major, minor uint32) Device {
	if major != 1 {
		return NoDevice
	}
	switch minor {
	case 3:
		return NullDevice
	case 5:
		return ZeroDevice
	case 9:
		return RandomDevice
	}
	return NoDevice
}

const (
	nrRead       = 0
	nrWrite      = 1
	nrClose      = 3
	nrDup2       = 33
	nrSendfile   = 40
	nrDup3       = 292
	nrRecvmmsg   = 299
	nrSendmmsg   = 307
	nrCloseRange = 436

	maxTransfer = 0x7ffff000 // the most that the kernel moves in one call (MAX_RW_COUNT)
)

// Devices has the devices behind the descriptors of a process whose descriptor table no other
// process uses. Once home has described a descriptor, it is known until a call begins that could
// replace it. Not safe for concurrent use.
type Devices struct {
	known map[use]Device
	age   uint64 // raised when such a call begins and when it ends
}

// use is one direction of a descriptor: one that can be read may not be writable.
type use struct {
	fd    int32
	write bool
}

// Replaces reports whether a call may replace a descriptor.
func Replaces(nr uint32) bool {
	switch nr {
	case nrClose, nrDup2, nrDup3, nrCloseRange:
		return true
	}
	return false
}

// Asks reports whether a call that is about to be sent home must ask what its descriptor is. age is
// for Learn.
func (d *Devices) Asks(nr uint32, args [6]uint64) (age uint64, ask bool) {
	if nr != nrRead && nr != nrWrite {
		return 0, false
	}
	_, known := d.known[use{int32(args[0]), nr == nrWrite}]
	return d.age, !known
}

// Forget must be called before a call is sent home that Replaces a descriptor, and when its result
// arrives.
func (d *Devices) Forget() {
	d.age++
	clear(d.known)
}

// Learn stores home's answer to a call that has asked. age is that of Asks, and ret the result.
// replacing says that a call is in flight that Replaces a descriptor: home may have made the two in
// either order.
func (d *Devices) Learn(nr uint32, args [6]uint64, age uint64, ret int64, is Device, replacing bool) {
	if age != d.age || replacing || ret < 0 {
		return
	}
	if d.known == nil {
		d.known = map[use]Device{}
	}
	if is == RandomDevice && nr == nrWrite { // home's kernel must get what is written there
		is = NoDevice
	}
	d.known[use{int32(args[0]), nr == nrWrite}] = is
}

// Answer makes a call here if its descriptor is known to be a device. ret is the result. If fill is
// not 0, the caller must first fill so many bytes of the call's buffer from the device. The result
// is then the number of bytes for which that worked.
func (d *Devices) Answer(nr uint32, args [6]uint64) (is Device, ret int64, fill int) {
	if nr != nrRead && nr != nrWrite {
		return NoDevice, 0, 0
	}
	is = d.known[use{int32(args[0]), nr == nrWrite}]
	n := min(args[2], maxTransfer)
	switch {
	case is == NoDevice, args[2] >= 1<<63, args[1] >= userTop, args[1]+n > userTop: // the kernel's own checks come first
		return NoDevice, 0, 0
	case nr == nrWrite:
		return is, int64(n), 0
	case is == NullDevice || n == 0:
		return is, 0, 0
	}
	return is, int64(n), int(n)
}
