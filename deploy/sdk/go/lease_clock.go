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
	// jumped returns how far a test has moved the wall clock and the continuous clock.
	jumped func() time.Duration

	mutex     sync.Mutex
	suspended time.Duration
	// The readings of both clocks at the last jump.
	lastMonotonic  time.Time
	lastContinuous time.Duration
	// comparedAt is the time of the wall clock at the last comparison.
	comparedAt time.Time
}

func (c *leaseClock) now() time.Time {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	var jumped time.Duration
	if c.jumped != nil {
		jumped = c.jumped()
	}
	// The continuous clock needs a system call, which is too slow for each call. A suspension also moves the wall clock.
	now := time.Now()
	if wall := now.Round(0).Add(jumped); wall.Sub(c.comparedAt).Abs() >= clockNoise {
		c.comparedAt = wall
		c.compare(jumped)
	}
	return now.Add(c.suspended)
}

// compare adds a forward jump of the continuous clock to the suspensions. The caller must hold the mutex.
func (c *leaseClock) compare(jumped time.Duration) {
	// With a reading on each side, a delay between the readings never looks like a suspension.
	before := time.Now()
	continuous := continuousClock() + jumped
	after := time.Now()
	jump := continuous - c.lastContinuous - after.Sub(c.lastMonotonic)
	isFirst := c.lastMonotonic.IsZero()
	if !isFirst && jump > clockNoise {
		c.suspended += jump
	}
	if isFirst || jump.Abs() > clockNoise {
		c.lastMonotonic, c.lastContinuous = before, continuous
	}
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
