// A task that resumes from a checkpoint. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

var name = os.Args[1]

// This only has to compile.
var _ = campanile.Warning{Code: "no_worker"}

type traceKey struct{}

func exportPages(ctx context.Context, job *campanile.Job) error {
	if job.Checkpoint == nil {
		check(job.SaveCheckpoint(ctx, 2))
		return errors.New("interrupted")
	}
	var page int
	check(json.Unmarshal(job.Checkpoint, &page))
	require(job.Attempt > 1 && page == 2 && !job.InheritsTrace, job)
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func continueTrace(ctx context.Context, job *campanile.Job) error {
	require(job.InheritsTrace && job.Traceparent == traceparent, job)
	require(job.SaveCheckpoint(ctx, nil) != nil, "an empty checkpoint was accepted")
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	app := &campanile.App{Name: name, Namespace: name}
	app.Traceparent = func(ctx context.Context) string {
		text, _ := ctx.Value(traceKey{}).(string)
		return text
	}
	export := app.Task("export", campanile.TaskOptions{}, exportPages)
	traced := app.Task("traced", campanile.TaskOptions{}, continueTrace)
	require(len(must(app.Apply(ctx)).Created) == 2, "not created")

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	timer := campanile.TimerOptions{Key: "ada"}
	must(export.Later(ctx, 100*time.Millisecond, timer))
	must(traced.Later(context.WithValue(ctx, traceKey{}, traceparent), 100*time.Millisecond, timer))
	waitForSuccess(ctx, "export")
	waitForSuccess(ctx, "traced")
	must(app.Schedules().Put(ctx, export, campanile.Schedule{Name: "stepped", Cron: "10/20 3 29 2 *"}))
	check(app.Schedules().Delete(ctx, "stepped"))
	stop()
	check(<-ended)
	withoutANode()
}

// test stands in for a test, which a program does not have.
type test struct{ testing.TB }

func (test) Helper()        {}
func (test) Cleanup(func()) {}

func withoutANode() {
	app := &campanile.App{Name: "offline"}
	var saved json.RawMessage
	count := app.Task("count", campanile.TaskOptions{}, func(ctx context.Context, job *campanile.Job) error {
		err := job.SaveCheckpoint(ctx, 42)
		saved = job.Checkpoint
		return err
	})
	campaniletest.New(test{}, app).Run(count, nil)
	require(string(saved) == "42", saved)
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
