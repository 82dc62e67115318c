// Two deployments of an application. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

var name = os.Args[1]

func succeed(_ context.Context, job *campanile.Job) error {
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func sendReminder(ctx context.Context, job *campanile.Job, customer int) error {
	require(job.Timer == "ada" && customer == 42, job)
	return succeed(ctx, job)
}

func poll(ctx context.Context, job *campanile.Job) error {
	require(job.LastSuccess.IsZero(), job)
	return succeed(ctx, job)
}

func nothing(context.Context, *campanile.Job) error { return nil }

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	old := &campanile.App{Name: name, Namespace: name}
	old.Handle(campanile.Schedule{Name: "tidy", Cron: "0 3 29 2 *"}, nothing)
	require(len(must(old.Apply(ctx)).Created) == 1, "not created")

	app := &campanile.App{Name: name, Namespace: name, TTL: campanile.AutoTTL}
	app.Handle(campanile.Schedule{Name: "clean", Cron: "0 3 29 2 *", Formerly: []string{"tidy"}}, nothing)
	app.Handle(campanile.Schedule{Name: "poll", FixedDelay: 30 * 24 * time.Hour}, poll)
	remind := app.Task("remind", campanile.TaskOptions{Retry: campanile.RetryForHours}, campanile.WithPayload(sendReminder))
	// The job `clean` is renamed, so only the other two are new.
	require(len(must(app.Apply(ctx)).Created) == 2, "not renamed")

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	must(remind.Later(ctx, 20*time.Minute, campanile.TimerOptions{Key: "cancelled", Payload: 42}))
	require(must(remind.Cancel(ctx, "cancelled")), "the timer was not set")
	rarely := campanile.Schedule{Name: "remind-42", Cron: "0 7 29 2 *", TimeZone: "Europe/Berlin", Payload: 42, Follow: true}
	must(app.Schedules().Put(ctx, remind, rarely))
	must(remind.Later(ctx, 100*time.Millisecond, campanile.TimerOptions{Key: "ada", Payload: 42}))
	waitForSuccess(ctx, "poll")
	waitForSuccess(ctx, "remind")
	stop()
	check(<-ended)
	withoutANode(ctx)
}

// test stands in for a test, which a program does not have.
type test struct{ testing.TB }

func (test) Helper()        {}
func (test) Cleanup(func()) {}

func withoutANode(ctx context.Context) {
	app := &campanile.App{Name: "offline"}
	report := app.Task("report", campanile.TaskOptions{}, nothing)
	campaniletest.New(test{}, app)
	must(app.Schedules().Put(ctx, report, campanile.Schedule{Name: "daily", Cron: "0 7 * * *"}))
	require(must(app.Schedules().Get(ctx, "daily")) != nil, "not stored")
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
