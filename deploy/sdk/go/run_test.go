package campanile_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"example.com/campanile"
)

// run calls Run until the returned function is called, or the test ends.
func run(t *testing.T, app *campanile.App) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() {
		stopped <- app.Run(ctx)
		close(stopped)
	}()
	stop = func() {
		cancel()
		if err := receive(t, stopped); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return stop
}

func reaches(t *testing.T, app *campanile.App, state campanile.State) {
	t.Helper()
	eventually(t, string(state), func() bool { return app.Health().State == state })
}

func TestRunWaitsForTheClusterAndReportsItsHealth(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.kill()
	app := &campanile.App{Name: "shop", Client: n.Client}
	remind := app.Task("remind", campanile.TaskOptions{}, nothing)
	stop := run(t, app)
	eventually(t, "an error", func() bool { return app.Health().LastError != nil })
	if got := app.Health(); got.State != campanile.Starting || got.OK {
		t.Error(got)
	}
	n.start()
	// The task does not exist until Run has retried.
	must(remind.Later(context.Background(), time.Hour, campanile.TimerOptions{}))
	reaches(t, app, campanile.Ready)
	n.kill()
	reaches(t, app, campanile.Unreachable)
	n.start()
	reaches(t, app, campanile.Ready)
	stop()
	reaches(t, app, campanile.Stopped)
}

func TestOnlyApplyWarnsThatTheQueueHasNoWorker(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	var logs bytes.Buffer
	n.Client.Logger = slog.New(slog.NewTextHandler(&logs, nil))
	running, applied := &campanile.App{Name: "running", Client: n.Client}, &campanile.App{Name: "applied", Client: n.Client}
	running.Task("remind", campanile.TaskOptions{}, nothing)
	applied.Task("report", campanile.TaskOptions{}, nothing)
	stop := run(t, running)
	reaches(t, running, campanile.Ready)
	stop()
	must(applied.Apply(context.Background()))
	if text := logs.String(); strings.Contains(text, "from queue running") || !strings.Contains(text, "from queue applied") {
		t.Error(text)
	}
}

func TestOldReplicaDoesNotUndoANewerDeployment(t *testing.T) {
	t.Parallel()
	ctx, n := context.Background(), startNode(t)
	release := func(application, description string) *campanile.App {
		app := &campanile.App{Name: application, Client: n.Client}
		app.SetClaimInterval(50 * time.Millisecond)
		app.Task("remind", campanile.TaskOptions{Description: description}, nothing)
		return app
	}
	stored := func() string {
		return call[struct{ Description string }](n, http.MethodGet, "/v1/schedules/default/remind", nil).Description
	}
	must(release("shop", "old").Apply(ctx))
	must(release("shop", "new").Apply(ctx))
	old := release("shop", "old")
	run(t, old)
	if reaches(t, old, campanile.Ready); stored() != "new" {
		t.Error(stored())
	}

	// The replica applies when its deployment becomes current again. Here, another process only claims it.
	claiming := release("shop", "old")
	claiming.Client = intercepted(n, func(r *http.Request) *http.Response {
		if r.URL.Path == "/v1/apply" {
			return respond(200, "{}")
		}
		return nil
	})
	must(claiming.Apply(ctx))
	eventually(t, "the rollback", func() bool { return stored() == "old" })

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := release("other", "theirs").Run(ctx); codeOf(err) != "conflict" || stored() != "old" {
		t.Error(err, stored())
	}
}

func TestJobThatOutlastsTheDrainIsTriedAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	started, ignored := make(chan string, 2), make(chan struct{})
	defer close(ignored)
	// The next attempt is due while the last request for work could still take it.
	app := &campanile.App{Name: "shop", Client: n.Client, DrainWithin: time.Millisecond}
	app.Task("stops", campanile.TaskOptions{Retry: campanile.Retry{Initial: time.Millisecond}}, func(ctx context.Context, job *campanile.Job) error {
		started <- job.Firing
		<-ctx.Done()
		if got := app.Health(); !errors.Is(context.Cause(ctx), campanile.ErrShutdown) || got.State != campanile.Stopping {
			t.Error(context.Cause(ctx), got)
		}
		return context.Cause(ctx)
	})
	app.Task("ignores", campanile.TaskOptions{}, func(_ context.Context, job *campanile.Job) error {
		started <- job.Firing
		<-ignored
		return nil
	})
	stop := run(t, app)
	reaches(t, app, campanile.Ready)
	id := trigger(n, "stops", nil).ID
	trigger(n, "ignores", nil)
	receive(t, started)
	receive(t, started)
	stop()
	eventually(t, "the report", func() bool {
		got := call[firing](n, http.MethodGet, "/v1/firings/"+id, nil)
		isReported := len(got.Attempts) == 1 && got.Attempts[0].Error == campanile.ErrShutdown.Error()
		return isReported && (got.State == "queued" || got.State == "waiting")
	})
}

// bodyOf returns the body of a request, which can still be sent.
func bodyOf(r *http.Request) string {
	return string(must(io.ReadAll(must(r.GetBody()))))
}

func TestRejectedFirstClaimIsAnErrorAndNothingIsApplied(t *testing.T) {
	t.Parallel()
	mock := &node{Client: &campanile.Client{Endpoints: []string{"http://mock.invalid"}}}
	app := &campanile.App{Name: "shop", Client: intercepted(mock, func(r *http.Request) *http.Response {
		if r.URL.Path == "/v1/apply" {
			t.Error(r.URL)
		}
		return respond(404, `{"code": "not_found"}`)
	})}
	app.Handle(never("job"), nothing)
	if err := app.Run(context.Background()); codeOf(err) != "not_found" {
		t.Error(err)
	}
}

func TestClaimInFlightAtTheStopEndsBeforeItIsGivenUp(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var claim, released string
	mock := &node{Client: &campanile.Client{Endpoints: []string{"http://mock.invalid"}}}
	app := &campanile.App{Name: "shop", Client: intercepted(mock, func(r *http.Request) *http.Response {
		if stop(); r.Method == http.MethodPut && r.Context().Err() == nil {
			claim = bodyOf(r)
		} else if r.URL.Query().Has("process") {
			released = r.URL.Query().Get("process")
		}
		return respond(200, `{"current": false}`)
	})}
	app.Handle(never("job"), nothing)
	if err := app.Run(ctx); err != nil || claim != `{"force":false,"process":"`+released+`"}` {
		t.Error(err, claim, released)
	}
}
