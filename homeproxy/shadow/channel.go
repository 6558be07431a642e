package shadow

import (
	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// endsOfLocked returns Result.Ends for call j of thread tid, or nil.
func (s *Shadow) endsOfLocked(tid id.HomePID, j *job, ret int64) *homeproxy.Ends {
	if !j.ends || ret < 0 || s.looks.names == nil {
		return nil
	}
	f := s.ownDescriptorLocked(tid, int32(j.args[0]))
	if f == nil {
		return nil
	}
	defer f.Close()
	in, out := kern.ChannelsOf(f)
	return &homeproxy.Ends{In: homeproxy.Channel(in), Out: homeproxy.Channel(out)}
}
