package restart

import (
	"fmt"
	"os"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// setOptions gives a new socket its options, because some can be set only before bind. It leaves those to settle
// that would keep the unread data from arriving.
func setOptions(fd int, s *checkpoint.Socket) {
	const udpCork = 1
	connection := s.Domain != syscall.AF_UNIX && s.Peer != checkpoint.None
	for _, o := range s.Options {
		setting := kern.Setting(o)
		limits := setting.IsBuffer() && (o.Name == syscall.SO_SNDBUF || len(s.Unread) > 0) || is(setting, syscall.SOL_SOCKET, kern.BufferLocks)
		if connection && limits || is(setting, syscall.IPPROTO_UDP, udpCork) {
			continue
		}
		setting.Try(fd)
	}
}

func is(s kern.Setting, level, name int) bool { return s.Level == level && s.Name == name }

// settle completes the socket fd, which has its address and its data. It takes back the options that only these
// steps have needed, and then compares all settings with those of s.
func (f *files) settle(fd int, s *checkpoint.Socket) error {
	if s.Shutdown != 0 {
		if err := syscall.Shutdown(fd, s.Shutdown-1); err != nil {
			return os.NewSyscallError("shutdown", err)
		}
	}
	wanted, err := settingsOf(s, fd)
	if err != nil {
		return err
	}
	for range 2 { // one option can change another
		for _, setting := range wanted {
			if !setting.Holds(fd) {
				setting.Try(fd)
			}
		}
	}
	for _, setting := range wanted {
		if !setting.Holds(fd) && !isSpent(s, setting) {
			f.differs(fmt.Sprintf("A socket of the job cannot get the value %x of its option %d at level %d again.", setting.Value, setting.Name, setting.Level))
		}
	}
	return nil
}

// settingsOf returns all settings that s had. Its new instance fd shows which ones such a socket has.
func settingsOf(s *checkpoint.Socket, fd int) (all []kern.Setting, err error) {
	fresh, err := s.New()
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer syscall.Close(fresh)
	for _, o := range s.Options {
		all = append(all, kern.Setting(o))
	}
	for _, setting := range kern.Settings(fd) {
		saved := slices.ContainsFunc(s.Options, func(o checkpoint.Option) bool { return is(setting, o.Level, o.Name) })
		setting.Value = kern.SettingOf(fresh, setting.Level, setting.Name)
		if !saved && setting.Value != nil && (s.AllOptions || isReuse(setting)) {
			all = append(all, setting)
		}
	}
	return all, nil
}

func isReuse(s kern.Setting) bool {
	return is(s, syscall.SOL_SOCKET, syscall.SO_REUSEADDR) || is(s, syscall.SOL_SOCKET, checkpoint.ReusePort)
}

// isSpent reports whether a setting has no effect on s any more. The kernel then refuses to change it.
func isSpent(s *checkpoint.Socket, setting kern.Setting) bool {
	switch {
	case is(setting, syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY):
		return s.Peer != checkpoint.None || s.Remote != ""
	case is(setting, syscall.IPPROTO_IP, syscall.IP_MULTICAST_TTL), is(setting, syscall.IPPROTO_IPV6, syscall.IPV6_MULTICAST_HOPS),
		is(setting, syscall.IPPROTO_IPV6, syscall.IPV6_MULTICAST_IF):
		return s.Type == syscall.SOCK_STREAM // release 0.4 has saved these
	}
	return s.Protocol == checkpoint.MPTCP && isReuse(setting)
}
