package rules

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// userFiles caches the rules of users. Each reading has a goroutine of its own, and a user has at
// most one. So a home directory that hangs delays only the rules of its user.
type userFiles struct {
	read    func(uid uint32, last userFile) userFile // nil: the agent reads no such files
	changed func(uid uint32, before, after userFile) // called after each reading; before is zero at first
	valid   time.Duration                            // how long a result counts

	mu    sync.Mutex
	byUID map[uint32]*cachedFile
}

type cachedFile struct {
	userFile
	began, ended time.Time     // of the latest reading, and of the latest complete one
	reading      chan struct{} // closed when the reading under way ends; nil: there is none
}

var errUnread = errors.New("the home directory has not answered yet")

// of returns the rules of a user without blocking, and starts a reading if they are older than
// rulesAge. Rules that are out of date come with errUnread.
func (u *userFiles) of(uid uint32) userFile {
	if u.read == nil {
		return userFile{}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	c := u.refreshLocked(uid, rulesAge)
	f := c.userFile
	if time.Since(c.ended) > u.valid {
		f.err = errUnread
	}
	return f
}

// await starts a reading if the rules of a user are older than age. It waits until the reading under
// way has ended, or has lasted for patience.
func (u *userFiles) await(ctx context.Context, uid uint32, age, patience time.Duration) {
	if u.read == nil {
		return
	}
	u.mu.Lock()
	c := u.refreshLocked(uid, age)
	reading, began := c.reading, c.began
	u.mu.Unlock()
	if reading != nil {
		select {
		case <-reading:
		case <-ctx.Done():
		case <-time.After(time.Until(began.Add(patience))):
		}
	}
}

func (u *userFiles) refreshLocked(uid uint32, age time.Duration) *cachedFile {
	c := u.byUID[uid]
	if c == nil {
		maps.DeleteFunc(u.byUID, func(_ uint32, c *cachedFile) bool {
			return c.reading == nil && !c.exists && time.Since(c.ended) > u.valid
		})
		c = &cachedFile{}
		u.byUID[uid] = c
	}
	if c.reading != nil || time.Since(c.ended) < age {
		return c
	}
	done, before := make(chan struct{}), c.userFile
	c.reading, c.began = done, time.Now()
	go func() { // not Node.spawn: the agent must be able to end while a reading hangs
		defer close(done)
		after := u.read(uid, before)
		if after.isEmpty() && !before.isEmpty() {
			time.Sleep(savingTime)
			after = u.read(uid, before)
		}
		u.mu.Lock()
		c.userFile, c.ended, c.reading = after, time.Now(), nil
		u.mu.Unlock()
		u.changed(uid, before, after)
	}()
	return c
}
