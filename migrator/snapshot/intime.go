package snapshot

import (
	"fmt"
	"sync/atomic"
	"time"

	"mosix/internal/kern"
)

// inTime returns the result of f, which uses a mapped file, unless the file's server hangs.
func inTime[T any](f func() (T, error)) (none T, err error) {
	var result T
	var failure error
	if err := kern.InTime(kern.ServerTime, func() { result, failure = f() }); err != nil {
		return none, err
	}
	return result, failure
}

// eachInTime is like a call of inTime for each file, but changes threads only once. It ends at the first error,
// to which it adds the name of the file. After an error, one call of f may still run.
func eachInTime[T any](files []T, name func(T) string, f func(T) error) error {
	if len(files) == 0 {
		return nil
	}
	var at atomic.Int64
	late, done := time.NewTimer(kern.ServerTime), make(chan error, 1)
	defer late.Stop()
	var over atomic.Bool
	defer over.Store(true)
	go func() {
		var err error
		for i := 0; i < len(files) && err == nil && !over.Load(); i++ {
			at.Store(int64(i))
			late.Reset(kern.ServerTime)
			err = f(files[i])
		}
		done <- err
	}()
	err := kern.ErrNoAnswer
	select {
	case err = <-done:
	case <-late.C:
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name(files[at.Load()]), err)
	}
	return nil
}
