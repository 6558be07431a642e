package node

import (
	"fmt"
	"time"

	"mosix/node/control"
	"mosix/node/sampler"
)

func (b *balance) setSpeed(v float64) error {
	if err := sampler.SetSpeed(b.conf.StateDir, v); err != nil {
		return fmt.Errorf("%w: %w", err, control.ErrInvalid)
	}
	if v == 0 {
		var err error
		if v, err = sampler.Speed(b.conf.StateDir); err != nil {
			b.log.Warn("cannot save the speed of this node", "err", err)
		}
	}
	b.sampler.SetSpeed(v)
	b.sample()
	return nil
}

// watchSpeed measures the processor's speed again, at growing intervals. The machine may have been
// busy during the first measurement.
func (b *balance) watchSpeed() {
	m := sampler.Speedometer{Dir: b.conf.StateDir, Measure: sampler.Recalibrate}
	for pause := 5 * time.Second; ; pause = min(3*pause, 6*time.Hour) {
		select {
		case <-b.ctx.Done():
			return
		case <-time.After(pause):
		}
		v, err := m.Again()
		if err != nil {
			b.log.Debug("cannot save the speed of this node", "err", err)
		}
		if _, used := b.capacity(); v != used {
			b.log.Info("the speed of this node was measured again", "speed", v, "before", used)
			b.sampler.SetSpeed(v)
		}
	}
}
