package campanile

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// stopTimeout is the time after the request to stop at which a function counts as hung.
	stopTimeout = 30 * time.Second
	// executionCheck is the time between two looks at an earlier function.
	executionCheck = 50 * time.Millisecond
)

// executing has the *execution of each function that has not returned, by the namespace/name of its schedule.
var executing sync.Map

// An execution is the call of a function for an exclusive lease. It occupies its schedule from the arrival of that
// lease, so that the job does not run beside itself in this process.
//
// A function can outlast its lease, and the cluster may then lease the same schedule to this process again. That lease
// never starts, even after the function has returned, because its last success can be outdated by then.
type execution struct {
	schedule, firing string
	// stoppedAt is nil until the function is asked to stop.
	stoppedAt atomic.Pointer[time.Time]
	unwatch   func() bool
	// isReported is true once the report has been sent or given up.
	isReported atomic.Bool
}

// claimSchedule occupies the schedule of an exclusive lease, or else returns the earlier execution that does. Both results
// are nil for other leases.
func claimSchedule(jobCtx context.Context, l *lease) (own, earlier *execution) {
	if !l.Exclusive {
		return nil, nil
	}
	own = &execution{schedule: l.Schedule, firing: l.Firing}
	if found, isTaken := executing.LoadOrStore(l.Schedule, own); isTaken {
		return nil, found.(*execution)
	}
	own.unwatch = context.AfterFunc(jobCtx, func() {
		now := time.Now()
		own.stoppedAt.Store(&now)
	})
	return own, nil
}

// release frees the schedule, because the function has returned or will never start. It does nothing for nil.
func (e *execution) release() {
	if e != nil {
		e.unwatch()
		executing.CompareAndDelete(e.schedule, e)
	}
}

// finish lets the leases that wait for the execution go back. It does nothing for nil.
func (e *execution) finish() {
	if e != nil {
		e.release()
		e.isReported.Store(true)
	}
}

func (e *execution) isHung() bool {
	current, _ := executing.Load(e.schedule)
	stoppedAt := e.stoppedAt.Load()
	return current == e && stoppedAt != nil && time.Since(*stoppedAt) >= stopTimeout
}

// waitForEnd waits on behalf of a later lease, until the function has returned and is reported, or a context is done. It
// returns an error only if the function hangs.
func (e *execution) waitForEnd(working, jobCtx context.Context) error {
	for !e.isReported.Load() && working.Err() == nil && jobCtx.Err() == nil {
		if e.isHung() {
			return fmt.Errorf("this process still runs %s, %.0f seconds after it was asked to stop; "+
				"make the function obey its context, or restart the process", e.firing, stopTimeout.Seconds())
		}
		sleep(jobCtx, executionCheck)
	}
	return nil
}

// passOn returns a lease that has waited for an earlier function. With the error of a hung one, it refuses the lease, so
// that another worker gets the firing, or else the user is alerted.
func (w *worker) passOn(working context.Context, l *lease, hung error) {
	if hung == nil {
		w.giveBack(l)
		return
	}
	w.log(slog.LevelWarn, "job not started", l, "error", hung)
	if w.settle(working, l, settleRequest{Outcome: "retry", Error: hung.Error(), Refused: true}, false) != nil {
		w.session.forget(l.ID)
	}
}
