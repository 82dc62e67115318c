// An application with tasks and timers. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

var (
	name     = os.Args[1]
	tomorrow = time.Now().Add(24 * time.Hour).Truncate(time.Second)
)

type order struct {
	N int `json:"n"`
}

func sendReminder(ctx context.Context, job *campanile.Job, got order) (string, error) {
	if cause := context.Cause(ctx); errors.Is(cause, campanile.ErrShutdown) {
		return "", cause
	}
	require(job.Kind == "timer" && job.Timer == "order 1" && job.Handler == "remind" && got.N == 7, job)
	slog.InfoContext(ctx, "logged")
	job.Logger().Info("written")
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return "returned", nil
}

func sendReport(_ context.Context, job *campanile.Job, got order) error {
	require(job.Schedule == name+"/report-ada" && got.N == map[string]int{"manual": 8, "backfill": 9}[job.Kind], job)
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func main() {
	slog.SetDefault(slog.New(campanile.NewLogHandler(slog.NewTextHandler(os.Stderr, nil))))
	app := &campanile.App{Name: name, Namespace: name, Namespaces: []string{name}, DrainWithin: 20 * time.Second}
	remind := app.Task("remind", campanile.TaskOptions{}, campanile.WithResult(sendReminder))
	report := app.Task("report", campanile.TaskOptions{
		Description: "For each customer",
		Retry:       campanile.Retry{MaxAttempts: 3},
		Labels:      map[string]string{"team": "shop"},
	}, campanile.WithPayload(sendReport))
	require(remind.Name() == name+"/remind" && app.Jobs()[0].IsTask(), app.Jobs())

	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	for app.Health().State != campanile.Ready {
		require(ctx.Err() == nil, app.Health().LastError)
		time.Sleep(100 * time.Millisecond)
	}
	useTimers(ctx, remind)
	useSchedules(ctx, app.Schedules(), report)
	stop()
	check(<-ended)
	var health campanile.Health = app.Health()
	require(health.State == campanile.Stopped && !health.OK && health.Running == 0, health)
	withoutANode(ctx)
}

func useTimers(ctx context.Context, remind *campanile.Task) {
	key := must(remind.At(ctx, tomorrow, campanile.TimerOptions{Key: "a", Payload: order{N: 1}}))
	must(remind.Later(ctx, 48*time.Hour, campanile.TimerOptions{Key: "a", Payload: order{N: 2}, IfAbsent: true}))
	var kept *campanile.Timer = must(remind.Get(ctx, key))
	require(kept.Key == "a" && kept.At.Equal(tomorrow) && string(kept.Payload) == `{"n":1}`, kept)
	many := []campanile.NewTimer{{Key: "b-1", Delay: 48 * time.Hour}, {Key: "b-2", At: tomorrow, Payload: 3, IfAbsent: true}}
	keys := must(remind.LaterMany(ctx, many))
	listed := must(campanile.Collect(remind.Timers(ctx, "b-")))
	require(slices.Equal(keys, []string{"b-1", "b-2"}) && len(listed) == 2, listed)
	for _, key := range append(keys, "a", "c") {
		require(must(remind.Cancel(ctx, key)) == (key != "c"), key)
	}

	must(remind.Later(ctx, 100*time.Millisecond, campanile.TimerOptions{Key: "order 1", Payload: order{N: 7}}))
	var firing struct{ Attempts []struct{ Output string } }
	check(campanile.DefaultClient.Do(ctx, "GET", "/v1/firings/"+firings(ctx, "remind", 1)[0], nil, &firing))
	for _, word := range []string{"logged", "written", "returned"} {
		require(strings.Contains(firing.Attempts[len(firing.Attempts)-1].Output, word), firing)
	}
}

func useSchedules(ctx context.Context, schedules campanile.Schedules, report *campanile.Task) {
	yearly := campanile.Schedule{Name: "report-ada", Cron: "0 7 1 1 *", Labels: map[string]string{"customer": "ada"}}
	var created *campanile.StoredSchedule = must(schedules.Create(ctx, report, yearly))
	require(created.Namespace == name && created.Name == yearly.Name && created.State == "active", created)
	require(created.Timers == 0 && len(created.Next) > 0 && created.Labels["team"] == "shop" && len(created.Raw) > 0, created)
	_, err := schedules.Create(ctx, report, yearly)
	var rejected *campanile.Error
	require(errors.As(err, &rejected) && rejected.Code == "already_exists", err)
	yearly.TimeZone = "Asia/Tokyo"
	must(schedules.Put(ctx, report, yearly))
	updated := must(schedules.Update(ctx, yearly.Name, map[string]any{"payload": order{N: 9}}))
	require(string(updated.Payload) == `{"n":9}`, updated)
	must(schedules.Pause(ctx, yearly.Name, campanile.PauseOptions{Note: "away", Until: tomorrow}))
	paused := schedules.List(ctx, campanile.ListOptions{Namespace: name, Labels: yearly.Labels, State: "paused"})
	require(len(must(campanile.Collect(paused))) == 1, "not paused")
	require(must(schedules.Resume(ctx, yearly.Name)).State == "active", "not resumed")

	triggered := must(schedules.Trigger(ctx, yearly.Name, order{N: 8}))
	summer := time.Date(2023, 6, 1, 0, 0, 0, 0, time.UTC)
	options := campanile.BackfillOptions{After: summer, Until: summer.AddDate(1, 0, 0), MaxInFlight: 1, Overlap: campanile.Allow}
	backfill := must(schedules.Backfill(ctx, yearly.Name, options))
	require(strings.HasPrefix(backfill, "bkf_") && slices.Contains(firings(ctx, yearly.Name, 2), triggered), triggered)
	check(schedules.Delete(ctx, yearly.Name))
	require(must(schedules.Get(ctx, yearly.Name)) == nil, "not deleted")
}

// test stands in for a test, which a program does not have.
type test struct{ testing.TB }

func (test) Helper()        {}
func (test) Cleanup(func()) {}

func withoutANode(ctx context.Context) {
	app := &campanile.App{Name: "offline"}
	twice := func(_ context.Context, _ *campanile.Job, n int) (int, error) { return 2 * n, nil }
	double := app.Task("double", campanile.TaskOptions{}, campanile.WithResult(twice))
	var cluster *campaniletest.Cluster = campaniletest.New(test{}, app)
	must(double.Later(ctx, 20*time.Minute, campanile.TimerOptions{Key: "k", Payload: 21}))
	require(cluster.Timers(double)[0].At.Equal(cluster.Now().Add(20*time.Minute)), cluster.Timers(double))
	var result campanile.Result = cluster.Advance(20 * time.Minute)[0]
	require(result.Outcome == "succeeded" && result.Job.Timer == "k" && result.Err == nil && strings.Contains(result.Output, "42"), result)
	require(strings.Contains(cluster.Run(double, 4).Output, "8"), "not doubled")
}

// firings waits until this many firings of a schedule have succeeded, and returns their ids.
func firings(ctx context.Context, schedule string, count int) (ids []string) {
	var page struct{ Items []struct{ ID string } }
	for len(page.Items) != count {
		time.Sleep(100 * time.Millisecond)
		check(campanile.DefaultClient.Do(ctx, "GET", "/v1/schedules/"+name+"/"+schedule+"/firings?state=succeeded", nil, &page))
	}
	for _, item := range page.Items {
		ids = append(ids, item.ID)
	}
	return ids
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	require(err == nil, err)
}

func require(holds bool, found any) {
	if !holds {
		log.Panicf("unexpected: %+v", found)
	}
}
