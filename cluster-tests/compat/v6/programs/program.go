// Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

var (
	name     = os.Args[1]
	tomorrow = time.Now().Add(24 * time.Hour).Truncate(time.Second)
)

func endTrial(_ context.Context, job *campanile.Job, n int) error {
	require(job.Timer == "ada" && n == 7 && job.Period == nil, job)
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func sendReport(_ context.Context, job *campanile.Job) error {
	if job.Schedule == name+"/summary" {
		var period *campanile.Period = job.Period
		require(period != nil && period.Until.Sub(period.From) == 24*time.Hour, job)
	}
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func nothing(context.Context, *campanile.Job) error { return nil }

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	// The first deployment leaves a timer on each task.
	old := &campanile.App{Name: name, Namespace: name}
	remind := old.Task("remind", campanile.TaskOptions{}, nothing)
	unused := old.Task("unused", campanile.TaskOptions{}, nothing)
	require(len(must(old.Apply(ctx)).Created) == 2, "not created")
	must(remind.At(ctx, tomorrow, campanile.TimerOptions{Key: campanile.NotEmpty("ada"), Payload: 7}))
	must(unused.At(ctx, tomorrow, campanile.TimerOptions{Key: "kept"}))
	_, err := remind.At(ctx, tomorrow, campanile.TimerOptions{Key: campanile.NotEmpty("")})
	require(err != nil, "an empty key was accepted")

	// The second renames one task, and retires the other.
	app := &campanile.App{Name: name, Namespace: name, Namespaces: []string{name}}
	options := campanile.TaskOptions{Formerly: []string{"remind"}, Retry: campanile.RetryForHours}
	trialEnd := app.Task("trial-end", options, campanile.WithPayload(endTrial))
	report := app.Task("report", campanile.TaskOptions{Retry: campanile.Retry{MaxAttempts: 3}}, sendReport)
	changes := must(app.Apply(ctx))
	require(slices.Equal(changes.Retired, []string{name + "/unused"}) && len(changes.Pruned) == 0, changes)
	for _, task := range []*campanile.Task{trialEnd, remind} {
		kept := must(task.Get(ctx, "ada"))
		require(kept != nil && kept.At.Equal(tomorrow) && string(kept.Payload) == "7", kept)
	}
	exceedALimit(ctx, trialEnd)
	require(must(unused.Cancel(ctx, "kept")), "the retired task has lost its timer")

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	must(trialEnd.Later(ctx, 100*time.Millisecond, campanile.TimerOptions{Key: "ada", Payload: 7}))
	waitForSuccess(ctx, "trial-end")
	useSchedules(ctx, app.Schedules(), report)
	stop()
	check(<-ended)
	withoutANode(ctx)
}

func exceedALimit(ctx context.Context, task *campanile.Task) {
	check(campanile.DefaultClient.Do(ctx, "PUT", "/v1/namespaces/"+name+"/limits", map[string]int{"timers": 2}, nil))
	_, err := task.At(ctx, tomorrow, campanile.TimerOptions{Key: "third"})
	var rejected *campanile.Error
	require(errors.As(err, &rejected) && rejected.Lasting, err)
}

func useSchedules(ctx context.Context, schedules campanile.Schedules, report *campanile.Task) {
	yearly := campanile.Schedule{Name: "report-ada", Cron: "0 7 1 1 *", TimeZone: campanile.NotEmpty("UTC"), Follow: true}
	follower := must(schedules.Put(ctx, report, yearly))
	require(follower.Labels["campanile.settings"] == "task", follower)
	after := map[string]any{"specs": []any{}, "after": []string{name + "/report-ada"}}
	must(schedules.Create(ctx, report, campanile.Schedule{Name: "summary", Extra: after}))
	must(schedules.Trigger(ctx, yearly.Name, nil))
	waitForSuccess(ctx, "summary")
	check(schedules.Delete(ctx, "summary"))
	check(schedules.Delete(ctx, yearly.Name))
}

// test stands in for a test, which a program does not have.
type test struct{ testing.TB }

func (test) Helper()        {}
func (test) Cleanup(func()) {}

func withoutANode(ctx context.Context) {
	app := &campanile.App{Name: "offline"}
	twice := func(_ context.Context, _ *campanile.Job, n int) (int, error) { return 2 * n, nil }
	double := app.Task("double", campanile.TaskOptions{}, campanile.WithResult(twice))
	campaniletest.New(test{}, app)
	daily := campanile.Schedule{Name: "daily", Cron: "0 7 * * *", Payload: 21}
	require(app.Definition(daily)["specs"] != nil, app.Definition(daily))
	must(app.Schedules().Put(ctx, double, daily))
	require(must(app.Schedules().Get(ctx, daily.Name)) != nil, "not stored")
}

func waitForSuccess(ctx context.Context, schedule string) {
	var page struct{ Items []struct{ ID string } }
	for len(page.Items) == 0 {
		time.Sleep(100 * time.Millisecond)
		check(campanile.DefaultClient.Do(ctx, "GET", "/v1/schedules/"+name+"/"+schedule+"/firings?state=succeeded", nil, &page))
	}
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
