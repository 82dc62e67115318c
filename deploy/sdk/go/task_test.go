package campanile_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"example.com/campanile"
)

func nothing(context.Context, *campanile.Job) error { return nil }

// must returns a value, and panics after an error.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func codeOf(err error) string {
	var rejected *campanile.Error
	if errors.As(err, &rejected) {
		return rejected.Code
	}
	return fmt.Sprint(err)
}

// An interceptor sees each request. It returns a response, or nil for the one of the node.
type interceptor func(*http.Request) *http.Response

func (i interceptor) RoundTrip(request *http.Request) (*http.Response, error) {
	if response := i(request); response != nil {
		return response, nil
	}
	return http.DefaultTransport.RoundTrip(request)
}

// intercepted returns a client that logs nothing.
func intercepted(n *node, intercept interceptor) *campanile.Client {
	return &campanile.Client{
		Endpoints:  n.Endpoints,
		HTTPClient: &http.Client{Transport: intercept},
		Logger:     slog.New(slog.NewTextHandler(io.Discard, nil)),
	}
}

func respond(status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}
}

func TestTimersAreSetMovedListedAndCancelled(t *testing.T) {
	t.Parallel()
	ctx, app := context.Background(), &campanile.App{Name: "shop", Namespace: "eu", Client: startNode(t).Client}
	fired := make(chan string, 1)
	remind := app.Task("remind", campanile.TaskOptions{}, func(_ context.Context, job *campanile.Job) error {
		fired <- fmt.Sprintf("%s %s %s %s", job.Schedule, job.Kind, job.Timer, job.Payload)
		return nil
	})
	if _, err := remind.Get(ctx, "key"); !strings.Contains(fmt.Sprint(err), "with Run or Apply") {
		t.Error(err)
	}
	start(t, app)

	at := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	for _, key := range []string{"..", ".", `a/b ?&+%"é`} {
		must(remind.At(ctx, at, campanile.TimerOptions{Key: key, Payload: "<b>"}))
		must(remind.Later(ctx, 0, campanile.TimerOptions{Key: key, IfAbsent: true}))
		if got := must(remind.Get(ctx, key)); got == nil || !got.At.Equal(at) || string(got.Payload) != `"<b>"` {
			t.Errorf("%s: %+v", key, got)
		}
	}
	if !must(remind.Cancel(ctx, ".")) || must(remind.Cancel(ctx, ".")) || must(remind.Get(ctx, ".")) != nil {
		t.Error("only the first call cancels the timer")
	}
	must(remind.Later(ctx, 0, campanile.TimerOptions{Key: "..", Payload: uint64(1<<63 + 1)}))
	if got := receive(t, fired); got != "eu/remind timer .. 9223372036854775809" {
		t.Error(got)
	}

	many := make([]campanile.NewTimer, 1200)
	for i := range many {
		many[i] = campanile.NewTimer{Key: fmt.Sprint("many-", i), Delay: 100 * 365 * 24 * time.Hour}
	}
	if _, err := remind.LaterMany(ctx, append(many, many[0])); err == nil || must(remind.Get(ctx, "many-1")) != nil {
		t.Error("a key is there twice, so no timer is set:", err)
	}
	must(remind.LaterMany(ctx, many))
	if got := must(campanile.Collect(remind.Timers(ctx, "many-"))); len(got) != len(many) {
		t.Error(len(got))
	}
	if got := must(app.Schedules().Get(ctx, "remind")); got.Timers != len(many)+1 {
		t.Error(got.Timers)
	}
}

func TestConcurrentChangesShareRequestsAndFailAlone(t *testing.T) {
	t.Parallel()
	const calls = 1000
	var requests atomic.Int64
	var started, ended sync.WaitGroup
	started.Add(calls)
	ended.Add(calls)
	ctx := context.Background()
	app := &campanile.App{Name: "shop", Client: intercepted(startNode(t), func(r *http.Request) *http.Response {
		if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/timers") {
			requests.Add(1)
			started.Wait()
		}
		return nil
	})}
	remind := app.Task("remind", campanile.TaskOptions{}, nothing)
	must(app.Apply(ctx))
	// Only the node rejects a payload of this depth.
	var deep any
	for range 100 {
		deep = []any{deep}
	}
	for i := range calls {
		go func() {
			defer ended.Done()
			options := campanile.TimerOptions{}
			if i%100 == 1 {
				options.Key = "same"
			} else if i == calls/2 {
				options.Payload = deep
			}
			started.Done()
			if _, err := remind.Later(ctx, time.Hour, options); (err != nil) != (i == calls/2) {
				t.Error(i, err)
			}
		}()
	}
	// Each call ends after 30 seconds.
	ended.Wait()
	if got := must(campanile.Collect(remind.Timers(ctx, ""))); len(got) != calls-10 || requests.Load() > calls/5 {
		t.Errorf("%d timers in %d requests", len(got), requests.Load())
	}
}

func TestAChangeDoesNotWaitForARequestThatHangs(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	hangs, release := make(chan struct{}), make(chan struct{})
	ctx := context.Background()
	app := &campanile.App{Name: "shop", Client: intercepted(startNode(t), func(r *http.Request) *http.Response {
		if strings.HasSuffix(r.URL.Path, "/timers") && requests.Add(1) == 1 {
			close(hangs)
			<-release
		}
		return nil
	})}
	remind := app.Task("remind", campanile.TaskOptions{}, nothing)
	must(app.Apply(ctx))
	first := make(chan string)
	go func() { first <- must(remind.Later(ctx, time.Hour, campanile.TimerOptions{Key: "first"})) }()
	<-hangs
	must(remind.Later(ctx, time.Hour, campanile.TimerOptions{Key: "second"}))
	close(release)
	<-first
	if got := must(campanile.Collect(remind.Timers(ctx, ""))); len(got) != 2 {
		t.Error(got)
	}
}

func TestInvalidTimerSendsNoRequestAndAnOutageEndsWithTheContext(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	absent := &node{Client: &campanile.Client{Endpoints: []string{"http://127.0.0.1:1"}}}
	app := &campanile.App{Name: "shop", Client: intercepted(absent, func(*http.Request) *http.Response {
		if requests.Add(1) == 2 {
			cancel()
		}
		return respond(503, `{"code": "no_quorum"}`)
	})}
	remind := app.Task("remind", campanile.TaskOptions{}, nothing)
	for i, timer := range []campanile.NewTimer{
		{Key: strings.Repeat("k", 257)}, {Key: "\xff"}, {Delay: -1}, {Payload: strings.Repeat("p", 64<<10)}, {Payload: nothing},
	} {
		_, err := remind.Later(ctx, timer.Delay, campanile.TimerOptions{Key: timer.Key, Payload: timer.Payload})
		if err == nil || requests.Load() > 0 {
			t.Error(i, err)
		}
	}
	if _, err := remind.Cancel(ctx, "key"); !errors.Is(err, context.Canceled) || codeOf(err) != "no_quorum" {
		t.Error(err)
	}
}

func TestShortJobsShareRequestsWithinTheConcurrency(t *testing.T) {
	t.Parallel()
	const timers, concurrency = 2000, 50
	var requests, running atomic.Int64
	n := startNode(t)
	app := &campanile.App{Name: "shop", Concurrency: concurrency, Client: intercepted(n, func(*http.Request) *http.Response {
		requests.Add(1)
		return nil
	})}
	fired := make(chan string, 2*timers)
	remind := app.Task("remind", campanile.TaskOptions{}, func(_ context.Context, job *campanile.Job) error {
		defer running.Add(-1)
		if running.Add(1) > concurrency {
			t.Error("more jobs than room")
		}
		time.Sleep(time.Millisecond)
		fired <- job.Timer
		return nil
	})
	// The worker must leave this firing to a process that has the function.
	call[any](n, http.MethodPut, "/v1/schedules/default/foreign", map[string]any{
		"specs": []any{}, "target": map[string]any{"queue": map[string]string{"name": "shop", "handler": "foreign"}},
	})
	foreign := trigger(n, "foreign", nil)
	start(t, app)
	waiting := map[string]bool{}
	for _, key := range must(remind.LaterMany(context.Background(), make([]campanile.NewTimer, timers))) {
		waiting[key] = true
	}
	for range timers {
		delete(waiting, receive(t, fired))
	}
	eventually(t, "all jobs are settled", func() bool { return app.Health().Running == 0 })
	status := call[struct{ Status struct{ Running int } }](n, http.MethodGet, "/v1/schedules/default/remind", nil).Status
	foreign = call[firing](n, http.MethodGet, "/v1/firings/"+foreign.ID, nil)
	if len(waiting) > 0 || status.Running > 0 || requests.Load() > timers/2 || len(foreign.Attempts) > 0 {
		t.Errorf("%d did not fire, %d run, %d requests, %+v", len(waiting), status.Running, requests.Load(), foreign)
	}
}

func TestScheduleOfATaskInheritsItsOptionsAndSurvivesApply(t *testing.T) {
	t.Parallel()
	ctx, app := context.Background(), &campanile.App{Name: "shop", Client: startNode(t).Client}
	fired := make(chan string, 10)
	options := campanile.TaskOptions{Labels: map[string]string{"team": "a"}, Overlap: campanile.QueueAll}
	report := app.Task("report", options, func(_ context.Context, job *campanile.Job) error {
		fired <- fmt.Sprintf("%s %s %s", job.Schedule, job.Kind, job.Payload)
		return nil
	})
	start(t, app)
	schedules := app.Schedules()
	yearly := campanile.Schedule{Name: "report-7", Cron: "0 7 1 1 *", TimeZone: "Asia/Tokyo", Payload: 7}
	got := must(schedules.Create(ctx, report, yearly))
	if got.State != "active" || got.Next[0].UTC().Hour() != 22 || fmt.Sprint(got.Labels) != "map[team:a]" ||
		!strings.Contains(string(got.Raw), "queue_all") {
		t.Errorf("%s", got.Raw)
	}
	if _, err := schedules.Create(ctx, report, yearly); codeOf(err) != "already_exists" {
		t.Error(err)
	}
	must(schedules.Put(ctx, report, yearly))
	must(app.Apply(ctx))
	must(schedules.Update(ctx, "report-7", map[string]any{"payload": 8}))
	must(schedules.Pause(ctx, "report-7", campanile.PauseOptions{Note: "unpaid", Until: time.Now().Add(time.Hour)}))
	paused := campanile.ListOptions{Namespace: "default", Labels: options.Labels, State: "paused"}
	if found := must(campanile.Collect(schedules.List(ctx, paused))); len(found) != 1 || found[0].Name != "report-7" {
		t.Error(found)
	}
	must(schedules.Resume(ctx, "report-7"))
	id := must(schedules.Trigger(ctx, "report-7", nil))
	if got := receive(t, fired); got != "default/report-7 manual 8" || !strings.HasPrefix(id, "frg_") {
		t.Error(got, id)
	}
	id = must(schedules.Backfill(ctx, "report-7", campanile.BackfillOptions{After: time.Now().AddDate(-1, 0, -2)}))
	if got := receive(t, fired); got != "default/report-7 backfill 8" || !strings.HasPrefix(id, "bkf_") {
		t.Error(got, id)
	}
	if err := schedules.Delete(ctx, "report-7"); err != nil || must(schedules.Get(ctx, "report-7")) != nil {
		t.Error(err)
	}
}

func TestAJobIsToldItsPeriod(t *testing.T) {
	t.Parallel()
	ctx, app := context.Background(), &campanile.App{Name: "shop", Client: startNode(t).Client}
	jobs := make(chan *campanile.Job, 1)
	app.Task("report", campanile.TaskOptions{}, func(_ context.Context, job *campanile.Job) error {
		jobs <- job
		return nil
	})
	start(t, app)
	hourly := map[string]any{"after": []string{"load"}, "period": map[string]any{"every": "1h"}}
	must(app.Schedules().Update(ctx, "report", hourly))
	must(app.Schedules().Trigger(ctx, "report", nil))
	job := receive(t, jobs)
	if from := job.ScheduledAt.Truncate(time.Hour); !job.Period.From.Equal(from) || job.Period.Until.Sub(from) != time.Hour {
		t.Errorf("%+v at %v", job.Period, job.ScheduledAt)
	}
}
