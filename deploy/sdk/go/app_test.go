package campanile_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"example.com/campanile"
)

// patience limits each wait of a test. No test waits this long unless it fails.
const patience = 30 * time.Second

var eventually = campanile.Eventually

type attempt struct {
	Outcome, Output, Error string
}

type firing struct {
	ID       string
	State    string
	Attempts []attempt
}

// start runs an application until the test ends.
func start(t *testing.T, app *campanile.App) {
	t.Helper()
	if _, err := app.Apply(context.Background()); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- app.Work(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}

// trigger runs a schedule with this payload, now.
func trigger(n *node, schedule string, payload any) firing {
	n.t.Helper()
	path := "/v1/schedules/default/" + schedule + "/trigger"
	return call[firing](n, http.MethodPost, path, map[string]any{"payload": payload})
}

// ended waits until a firing has ended.
func ended(n *node, id string) (found firing) {
	n.t.Helper()
	eventually(n.t, "the end of "+id, func() bool {
		found = call[firing](n, http.MethodGet, "/v1/firings/"+id, nil)
		return !slices.Contains([]string{"queued", "waiting", "running"}, found.State)
	})
	return found
}

// receive returns the next value of a channel.
func receive[T any](t *testing.T, values <-chan T) T {
	t.Helper()
	select {
	case value := <-values:
		return value
	case <-time.After(patience):
		t.Fatal("no value in time")
		panic("unreachable")
	}
}

// never is a schedule that runs only if a test triggers it.
func never(name string) campanile.Schedule {
	return campanile.Schedule{Name: name, Cron: "0 0 1 1 *", Retry: campanile.Retry{Initial: time.Millisecond}}
}

func TestNoScheduledTimeIsMissedIfTheNodeCrashes(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	type run struct {
		at    time.Time
		token uint64
	}
	runs := make(chan run, 100)
	// Concurrency 1 gives the runs an order.
	app := &campanile.App{Name: "clock", Client: n.Client, Concurrency: 1, TTL: 3 * time.Second}
	app.Handle(campanile.Schedule{Name: "tick", Every: time.Second}, func(_ context.Context, job *campanile.Job) error {
		runs <- run{job.ScheduledAt, job.FencingToken}
		return nil
	})
	start(t, app)

	var token uint64
	seen := map[time.Time]bool{}
	// next waits for a run, and checks its token.
	next := func() time.Time {
		r := receive(t, runs)
		if r.token <= token {
			t.Errorf("the fencing token %d follows %d", r.token, token)
		}
		token, seen[r.at] = r.token, true
		return r.at
	}
	first := next()
	next()
	next()
	n.kill()
	crashed := time.Now()
	// Two scheduled times pass while no node is there.
	time.Sleep(2 * time.Second)
	n.start()
	last := first
	for last.Before(crashed.Add(5 * time.Second)) {
		last = next()
	}
	// A run whose lease was lost in the crash comes later.
	for at := first; at.Before(last); at = at.Add(time.Second) {
		for !seen[at] && time.Since(crashed) < patience {
			next()
		}
		if !seen[at] {
			t.Errorf("%v is missing", at)
		}
	}
}

func TestReturnValueDecidesTheResult(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	type order struct {
		Action string
	}
	app := &campanile.App{Name: "shop", Client: n.Client}
	app.Handle(never("job"), campanile.WithPayload(func(_ context.Context, job *campanile.Job, order order) error {
		job.Log("attempt", job.Attempt, order.Action)
		switch {
		case order.Action == "fail":
			return fmt.Errorf("order 7: %w", campanile.Permanent(errors.New("no such customer")))
		case order.Action == "panic" && job.Attempt == 1:
			panic("index out of range")
		case order.Action == "retry" && job.Attempt == 1:
			return errors.New("the database is down")
		}
		return nil
	}))
	start(t, app)
	for _, test := range []struct {
		payload any
		state   string
		// attempts are the outcome, the first line of the output, and the error of each attempt.
		attempts []attempt
	}{
		{order{"succeed"}, "succeeded", []attempt{{"succeeded", "attempt 1 succeed", ""}}},
		{order{"fail"}, "failed", []attempt{{"refused", "attempt 1 fail", "order 7: no such customer"}}},
		{order{"retry"}, "succeeded", []attempt{
			{"failed", "attempt 1 retry", "the database is down"}, {"succeeded", "attempt 2 retry", ""},
		}},
		{order{"panic"}, "succeeded", []attempt{
			{"failed", "stack", "panic: index out of range"}, {"succeeded", "attempt 2 panic", ""},
		}},
		{[]int{1}, "failed", []attempt{{"refused", "", "the payload does not fit"}}},
	} {
		got := ended(n, trigger(n, "job", test.payload).ID)
		for i := range got.Attempts {
			got.Attempts[i].Output, _, _ = strings.Cut(got.Attempts[i].Output, "\n")
			got.Attempts[i].Error, _, _ = strings.Cut(got.Attempts[i].Error, ": json")
			if strings.HasPrefix(got.Attempts[i].Error, "panic: ") {
				// The stack is long, and the cluster keeps only the end of an output.
				got.Attempts[i].Output = "stack"
			}
		}
		if got.State != test.state || !slices.Equal(got.Attempts, test.attempts) {
			t.Errorf("%v: %s, %+v", test.payload, got.State, got.Attempts)
		}
	}
}

func TestApplyChangesOnlyTheSchedulesOfItsApplication(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	handler := func(context.Context, *campanile.Job) error { return nil }
	apply := func(application string, schedules ...campanile.Schedule) (*campanile.Changes, error) {
		app := &campanile.App{Name: application, Client: n.Client}
		for _, schedule := range schedules {
			app.Handle(schedule, handler)
		}
		return app.Apply(context.Background())
	}
	if _, err := apply("other", never("theirs")); err != nil {
		t.Fatal(err)
	}
	if _, err := apply("shop", never("old"), never("same")); err != nil {
		t.Fatal(err)
	}
	changes, err := apply("shop", never("same"), campanile.Schedule{Name: "a/new", At: time.Now().Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(changes.Created, changes.Unchanged, changes.Pruned)
	if got != "[a/new] [default/same] [default/old]" {
		t.Error(got)
	}

	_, err = apply("shop", never("same"), campanile.Schedule{Name: "bad", Cron: "61 * * * *"})
	var rejected *campanile.Error
	if !errors.As(err, &rejected) || rejected.Code != "invalid_schedule" || len(rejected.Fields) != 1 ||
		rejected.Fields[0].Schedule != "default/bad" || rejected.Fields[0].Pointer != "/specs/0/cron" {
		t.Error(err)
	}
}

func TestWorkerServesItsNamespacesNamesItsSDKAndSignsOff(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	app := &campanile.App{Name: "shop", Client: n.Client, Namespaces: []string{"a", "default"}}
	for _, name := range []string{"job", "other/job"} {
		schedule := never(name)
		schedule.CatchUp.InQueue = true
		app.Handle(schedule, func(context.Context, *campanile.Job) error { return nil })
	}
	workers := func() []struct{ Client string } {
		return call[struct{ Items []struct{ Client string } }](n, http.MethodGet, "/v1/workers", nil).Items
	}
	var other firing
	// The worker stops before this function runs.
	t.Cleanup(func() {
		other = call[firing](n, http.MethodGet, "/v1/firings/"+other.ID, nil)
		if left := workers(); len(left) > 0 || other.State != "queued" {
			t.Error(left, other)
		}
	})
	start(t, app)
	other = call[firing](n, http.MethodPost, "/v1/schedules/other/job/trigger", struct{}{})
	ended(n, trigger(n, "job", nil).ID)
	// A release gives the node and the SDKs the same version.
	printed, err := exec.Command(n.program, "--version").Output()
	if err != nil {
		t.Fatal(err)
	}
	if got := workers(); len(got) != 1 || got[0].Client != "campanile-go/"+strings.Fields(string(printed))[1] {
		t.Error(got)
	}
}

// The signal reaches the workers of all tests in this process, so this test does not run in parallel.
func TestRunningJobCompletesAfterSIGTERM(t *testing.T) {
	n := startNode(t)
	started, finish := make(chan string), make(chan struct{})
	app := &campanile.App{Name: "shop", Client: n.Client}
	app.Handle(never("job"), func(ctx context.Context, job *campanile.Job) error {
		started <- job.Firing
		<-finish
		return ctx.Err()
	})
	if _, err := app.Apply(context.Background()); err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error)
	go func() { stopped <- app.Run(context.Background()) }()
	job := trigger(n, "job", nil)
	receive(t, started)

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	defer signal.Stop(signals)
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if err := self.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	receive(t, signals)
	select {
	case err := <-stopped:
		t.Fatalf("the worker stopped before its job: %v", err)
	default:
	}
	close(finish)
	if err := receive(t, stopped); err != nil {
		t.Error(err)
	}
	if got := ended(n, job.ID); got.State != "succeeded" {
		t.Errorf("%+v", got)
	}
}
