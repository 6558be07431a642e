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

// DeviceOf returns the Device with the given major and minor numbers, or NoDevice.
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

	maxTransfer = 0x7ffff000 // MAX_RW_COUNT: maximum bytes in one read or write
)

// Devices caches the Device behind each descriptor of a process that does not share its descriptor
// table. An entry is valid until a call begins that could replace a descriptor. Devices is not safe
// for concurrent use.
type Devices struct {
	known map[use]Device
	age   uint64 // incremented at the start and end of each call that may replace a descriptor
}

// use is a descriptor with a direction, because a readable descriptor may not be writable.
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

// Asks reports whether the request for a call must ask home which Device its descriptor is. The
// caller passes age to Learn.
func (d *Devices) Asks(nr uint32, args [6]uint64) (age uint64, ask bool) {
	if nr != nrRead && nr != nrWrite {
		return 0, false
	}
	_, known := d.known[use{int32(args[0]), nr == nrWrite}]
	return d.age, !known
}

// Forget empties the cache. If Replaces is true for a call, Forget must be called before the call
// is sent home, and again when its result arrives.
func (d *Devices) Forget() {
	d.age++
	clear(d.known)
}

// Learn caches the Device that home has reported for a call with the result ret. age comes from
// Asks. replacing says that another call in flight may replace a descriptor. Nothing is cached
// then, because home may have made the two calls in either order.
func (d *Devices) Learn(nr uint32, args [6]uint64, age uint64, ret int64, is Device, replacing bool) {
	if age != d.age || replacing || ret < 0 {
		return
	}
	if d.known == nil {
		d.known = map[use]Device{}
	}
	if is == RandomDevice && nr == nrWrite { // writes to /dev/urandom must reach home's kernel
		is = NoDevice
	}
	d.known[use{int32(args[0]), nr == nrWrite}] = is
}

// Answer emulates a read or write on the host if its descriptor is known to be a Device. ret is the
// result. If fill is not 0, the caller must first copy fill bytes from the device into the call's
// buffer. The result is then the number of bytes copied.
func (d *Devices) Answer(nr uint32, args [6]uint64) (is Device, ret int64, fill int) {
	if nr != nrRead && nr != nrWrite {
		return NoDevice, 0, 0
	}
	is = d.known[use{int32(args[0]), nr == nrWrite}]
	n := min(args[2], maxTransfer)
	switch {
	// For an invalid buffer or length, home's kernel chooses the error.
	case is == NoDevice, args[2] >= 1<<63, args[1] >= userTop, args[1]+n > userTop:
		return NoDevice, 0, 0
	case nr == nrWrite:
		return is, int64(n), 0
	case is == NullDevice || n == 0:
		return is, 0, 0
	}
	return is, int64(n), int(n)
}
