package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"syscall"
	"time"

	"mosix/internal/kern"
)

// The speed of a virtual processor changes by a third within a minute, with the load of other virtual machines. That
// hides a gain or loss of a tenth. So a probe measures the speed during each run. It takes under 1 % of the processor.

// watchSpeed probes the first processor, which is that of home, until the result is called. That returns the mean
// number of probes that fit into a second of CPU time.
func watchSpeed(ctx context.Context) (speed func() (float64, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var mean float64
	ended := make(chan error, 1)
	go kern.OnDyingThread(func() {
		var err error
		mean, err = probeUntil(ctx)
		ended <- err
	})
	return func() (float64, error) {
		cancel()
		err := <-ended
		return mean, err
	}
}

// probeUntil pins its thread.
func probeUntil(ctx context.Context) (mean float64, err error) {
	const pause = 61 * time.Millisecond
	cpus, err := allowedProcessors()
	if err != nil {
		return 0, err
	}
	if err := kern.Pin(syscall.Gettid(), cpus[0]); err != nil {
		return 0, err
	}
	for count := 1.0; ; count++ {
		_, warming := probe(100) // so the result does not depend on what others have left in the caches
		took, err := probe(600)
		if err := errors.Join(warming, err); err != nil {
			return 0, err
		}
		mean += (1/took.Seconds() - mean) / count
		if ctx.Err() != nil {
			return mean, nil
		}
		kern.Nap(pause)
	}
}

// probe returns the CPU time for printing and parsing so many numbers. Like ordinary programs, that mixes branches,
// calls and arithmetic.
func probe(numbers int) (time.Duration, error) {
	const threadClock = 3 // CLOCK_THREAD_CPUTIME_ID
	random := rand.New(rand.NewPCG(1, 1))
	var text [32]byte
	began := kern.Now(threadClock)
	for range numbers {
		printed := strconv.AppendFloat(text[:0], random.Float64(), 'g', -1, 64)
		if _, err := strconv.ParseFloat(string(printed), 64); err != nil {
			return 0, err
		}
	}
	return max(time.Duration(kern.Now(threadClock)-began), time.Microsecond), nil
}
