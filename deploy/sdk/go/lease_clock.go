package campanile

import (
	"context"
	"sync"
	"time"
)

const (
	// suspensionCheck is how soon a suspension of the machine is noticed after its end.
	suspensionCheck = 500 * time.Millisecond
	// clockNoise is the difference between two clocks that does not count as a suspension.
	clockNoise = 100 * time.Millisecond
)

// A leaseClock is the monotonic clock plus the time in which the machine was suspended. The monotonic clock stands still
// meanwhile, but leases expire. Do not compare its times with [time.Now]. The zero value is ready to use.
type leaseClock struct {
	// continuous replaces continuousClock in tests.
	continuous func() time.Duration

	mutex     sync.Mutex
	suspended time.Duration
	// The readings of both clocks at the last jump.
	lastMonotonic  time.Time
	lastContinuous time.Duration
}

func (c *leaseClock) now() time.Time {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	read := c.continuous
	if read == nil {
		read = continuousClock
	}
	// With a reading on each side, a delay between the readings never looks like a suspension.
	before := time.Now()
	continuous := read()
	after := time.Now()
	jump := continuous - c.lastContinuous - after.Sub(c.lastMonotonic)
	isFirst := c.lastMonotonic.IsZero()
	if !isFirst && jump > clockNoise {
		c.suspended += jump
	}
	if isFirst || jump.Abs() > clockNoise {
		c.lastMonotonic, c.lastContinuous = before, continuous
	}
	return after.Add(c.suspended)
}

func (c *leaseClock) until(t time.Time) time.Duration {
	return t.Sub(c.now())
}

// sleepUntil waits for a time of this clock, or until ctx is done.
func (c *leaseClock) sleepUntil(ctx context.Context, t time.Time) {
	for left := c.until(t); left > 0 && ctx.Err() == nil; left = c.until(t) {
		sleep(ctx, min(left, suspensionCheck))
	}
}

// withDeadline returns a context that ends at a time of this clock.
func (c *leaseClock) withDeadline(parent context.Context, t time.Time) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(parent, c.until(t))
	go func() {
		c.sleepUntil(ctx, t)
		cancel()
	}()
	return ctx, cancel
}
