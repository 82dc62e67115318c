package campanile_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"example.com/campanile"
)

func TestFiringWithADeadlineShorterThanTheLongPollRunsEachTime(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	runs := make(chan campanile.Job, 100)
	app := &campanile.App{Name: "clock", Client: n.Client}
	// Each request for work waits three seconds for a lease of two seconds.
	schedule := campanile.Schedule{Name: "short", Every: 3 * time.Second, Deadline: 2 * time.Second}
	app.Handle(schedule, func(ctx context.Context, job *campanile.Job) error {
		runs <- campanile.Job{Firing: job.Firing, ScheduledAt: job.ScheduledAt}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(200 * time.Millisecond):
			return nil
		}
	})
	start(t, app)
	first := receive(t, runs)
	for i := range 2 {
		run := receive(t, runs)
		if want := first.ScheduledAt.Add(time.Duration(i+1) * schedule.Every); !run.ScheduledAt.Equal(want) {
			t.Errorf("%v ran, not %v", run.ScheduledAt, want)
		}
		if got := ended(n, run.Firing); got.State != "succeeded" {
			t.Errorf("%+v", got)
		}
	}
}

func TestReplacedJobIsCancelled(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	started, causes := make(chan string, 1), make(chan error, 1)
	schedule := never("job")
	schedule.Overlap = campanile.Replace
	app := &campanile.App{Name: "shop", Client: n.Client, TTL: 6 * time.Second}
	app.Handle(schedule, func(ctx context.Context, job *campanile.Job) error {
		started <- job.Firing
		if string(job.Payload) == `"second"` {
			return nil
		}
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return ctx.Err()
	})
	start(t, app)
	first := trigger(n, "job", "first")
	if id := receive(t, started); id != first.ID {
		t.Errorf("%s started, not %s", id, first.ID)
	}
	second := trigger(n, "job", "second")
	if cause := receive(t, causes); !errors.Is(cause, campanile.ErrCancelled) {
		t.Error(cause)
	}
	if got := ended(n, first.ID); got.State != "cancelled" {
		t.Errorf("%+v", got)
	}
	if got := ended(n, second.ID); got.State != "succeeded" {
		t.Errorf("%+v", got)
	}
}

// A withoutHeartbeats transport fails each heartbeat while it is down.
type withoutHeartbeats struct{ isDown atomic.Bool }

func (w *withoutHeartbeats) RoundTrip(request *http.Request) (*http.Response, error) {
	if w.isDown.Load() && strings.HasSuffix(request.URL.Path, "/heartbeat") {
		return nil, errors.New("the network is down")
	}
	return http.DefaultTransport.RoundTrip(request)
}

func TestResultDoesNotCountAfterTheLeaseIsLost(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	tokens, network := make(chan uint64, 2), &withoutHeartbeats{}
	app := &campanile.App{
		Name: "shop",
		Client: &campanile.Client{
			Endpoints:  n.Endpoints,
			HTTPClient: &http.Client{Transport: network},
		},
		TTL: 3 * time.Second,
	}
	schedule := never("job")
	schedule.Overlap = campanile.Skip
	app.Handle(schedule, func(ctx context.Context, job *campanile.Job) error {
		tokens <- job.FencingToken
		if job.Attempt > 1 {
			return nil
		}
		// Only while the job runs, because a lease that arrives late needs a heartbeat before its job starts.
		network.isDown.Store(true)
		<-ctx.Done()
		network.isDown.Store(false)
		if !errors.Is(context.Cause(ctx), campanile.ErrLeaseLost) {
			t.Error(context.Cause(ctx))
		}
		job.Log("stopped")
		return nil
	})
	start(t, app)
	got := ended(n, trigger(n, "job", nil).ID)
	if got.State != "succeeded" || len(got.Attempts) != 2 || got.Attempts[0].Outcome == "succeeded" ||
		got.Attempts[0].Output != "stopped\n" {
		t.Errorf("%+v", got)
	}
	if first, second := <-tokens, <-tokens; first >= second {
		t.Errorf("the fencing token %d follows %d", second, first)
	}
}

func TestOutageStopsOnlyExclusiveJobsAndLosesNoResult(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	started, isDown, isBack := make(chan string, 10), make(chan struct{}), make(chan struct{})
	jobs := []struct {
		name     string
		overlap  campanile.Overlap
		end      chan struct{}
		outcomes []string
	}{
		{"short", campanile.Allow, isDown, []string{"succeeded"}},
		{"long", campanile.Allow, isBack, []string{"succeeded"}},
		{"exclusive-short", campanile.Skip, isDown, []string{"succeeded"}},
		{"exclusive-long", campanile.Skip, isBack, []string{"timed_out", "succeeded"}},
	}
	app := &campanile.App{Name: "shop", Client: n.Client, TTL: 3 * time.Second}
	for _, job := range jobs {
		schedule := never(job.name)
		schedule.Overlap = job.overlap
		app.Handle(schedule, func(ctx context.Context, _ *campanile.Job) error {
			started <- job.name
			select {
			case <-job.end:
			case <-ctx.Done():
			case <-time.After(patience):
			}
			return nil
		})
	}
	start(t, app)
	var ids []string
	for _, job := range jobs {
		ids = append(ids, trigger(n, job.name, nil).ID)
		receive(t, started)
	}
	n.kill()
	close(isDown)
	// The length of the outage: more than the TTL, and than one request that reports a result.
	time.Sleep(11 * time.Second)
	n.start()
	ended(n, ids[0])
	close(isBack)
	for i, job := range jobs {
		got := ended(n, ids[i])
		if !slices.EqualFunc(got.Attempts, job.outcomes, func(a attempt, want string) bool { return a.Outcome == want }) {
			t.Errorf("%s: %+v", job.name, got)
		}
	}
}

func TestCancellationArrivesBeforeTheNextHeartbeat(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	contexts := make(chan context.Context, 1)
	app := &campanile.App{Name: "shop", Client: n.Client, TTL: time.Hour}
	app.Handle(never("job"), func(ctx context.Context, job *campanile.Job) error {
		contexts <- ctx
		select {
		case <-ctx.Done():
		case <-time.After(patience):
		}
		return nil
	})
	start(t, app)
	id := trigger(n, "job", nil).ID
	ctx := receive(t, contexts)
	call[any](n, http.MethodPost, "/v1/firings/"+id+"/cancel", struct{}{})
	cancelled := time.Now()
	receive(t, ctx.Done())
	if took, cause := time.Since(cancelled), context.Cause(ctx); took > 5*time.Second || !errors.Is(cause, campanile.ErrLeaseLost) {
		t.Error(took, cause)
	}
}
