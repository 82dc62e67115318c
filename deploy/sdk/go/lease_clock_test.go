package campanile

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// jumping returns a function that moves the wall clock and the continuous clock, as a suspension does.
func jumping(clock *leaseClock) func(time.Duration) {
	var offset atomic.Int64
	clock.jumped = func() time.Duration { return time.Duration(offset.Load()) }
	return func(by time.Duration) { offset.Add(int64(by)) }
}

func TestLeaseClockCountsOnlyForwardJumps(t *testing.T) {
	var clock leaseClock
	jump := jumping(&clock)
	start := clock.now()
	for _, step := range []struct{ by, want time.Duration }{
		{time.Hour, time.Hour}, {-5 * time.Hour, time.Hour}, {time.Hour, 2 * time.Hour},
	} {
		jump(step.by)
		if got := clock.now().Sub(start).Round(time.Hour); got != step.want {
			t.Error(step, got)
		}
	}
}

func TestExclusiveJobStopsWhenTheMachineWakesUpAfterTheEndOfItsLease(t *testing.T) {
	for name, duringHeartbeat := range map[string]bool{"between heartbeats": false, "during a heartbeat": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var heartbeats atomic.Int64
			client := &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				if strings.HasSuffix(r.URL.Path, "/heartbeat") {
					heartbeats.Add(1)
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			})}}
			w := &worker{namespaces: &servedNamespaces{}, client: client, ttl: time.Hour, drained: context.Background()}
			jump := jumping(&w.clock)
			l := granted(24 * time.Hour)
			w.handlers = handlers{l.Schedule: func(ctx context.Context, _ *Job) error {
				if duringHeartbeat {
					jump(30 * time.Minute)
					Eventually(t, "a heartbeat", func() bool { return heartbeats.Load() > 0 })
				}
				jump(time.Hour)
				Eventually(t, "the job is stopped", func() bool { return errors.Is(context.Cause(ctx), ErrLeaseLost) })
				return nil
			}}
			w.handle(context.Background(), l, w.clock.now())
		})
	}
}
