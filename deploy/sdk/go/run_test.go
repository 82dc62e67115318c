package campanile_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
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
	// The last request for work ends before the drain does. It could otherwise take the next attempt.
	app := &campanile.App{Name: "shop", Client: n.Client, DrainWithin: 2 * time.Second}
	app.Task("stops", campanile.TaskOptions{}, func(ctx context.Context, job *campanile.Job) error {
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
		return got.Attempts[0].Error == campanile.ErrShutdown.Error() && (got.State == "queued" || got.State == "waiting")
	})
}

func TestJobsRunOnNodesWithoutDeploymentsHandlersAndBatches(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	var reports atomic.Int64
	app := &campanile.App{Name: "shop", Concurrency: 1, Client: intercepted(n, func(r *http.Request) *http.Response {
		switch path := r.URL.Path; {
		case strings.HasPrefix(path, "/v1/applications/"), path == "/v1/queues/shop/settle":
			return respond(404, `{"code": "not_found"}`)
		case r.URL.Query().Has("handler"), r.URL.Query().Has("deployment"):
			return respond(400, `{"code": "bad_request"}`)
		case strings.HasSuffix(path, "/settle"):
			reports.Add(1)
		}
		return nil
	})}
	app.Handle(never("job"), nothing)
	run(t, app)
	reaches(t, app, campanile.Ready)
	for i := range int64(2) {
		if got := ended(n, trigger(n, "job", nil).ID); got.State != "succeeded" || reports.Load() <= i {
			t.Error(got, reports.Load())
		}
	}
}
