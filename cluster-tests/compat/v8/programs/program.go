// Runs a schedule in another namespace. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"example.com/campanile"
)

var name = os.Args[1]

func sendReport(_ context.Context, job *campanile.Job) error {
	require(string(job.Payload) == "7", job)
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func exportPages(ctx context.Context, job *campanile.Job) error {
	if job.Checkpoint == nil {
		for page := 1; page <= 3; page++ {
			check(job.SaveCheckpoint(ctx, page))
		}
		return errors.New("interrupted")
	}
	require(job.Attempt > 1 && string(job.Checkpoint) == "3", job)
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	app := &campanile.App{Name: name, Namespace: name}
	catchUp := campanile.CatchUp{Mode: "latest", Window: 12 * time.Hour}
	report := app.Task("report", campanile.TaskOptions{CatchUp: catchUp}, sendReport)
	export := app.Task("export", campanile.TaskOptions{}, exportPages)
	require(len(must(app.Apply(ctx)).Created) == 2, "not created")

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	customer := name + "-customer/report"
	stored := must(app.Schedules().Put(ctx, report, campanile.Schedule{Name: customer, Cron: "0 3 29 2 *", Payload: 7}))
	require(stored.Labels["campanile.owner"] == name, stored)
	must(app.Schedules().Trigger(ctx, customer, nil))
	must(export.Later(ctx, 100*time.Millisecond, campanile.TimerOptions{Key: "ada"}))
	waitForSuccess(ctx, customer)
	waitForSuccess(ctx, name+"/export")
	check(app.Schedules().Delete(ctx, customer))
	stop()
	check(<-ended)
}

func waitForSuccess(ctx context.Context, schedule string) {
	var page struct{ Items []struct{ ID string } }
	for len(page.Items) == 0 {
		time.Sleep(100 * time.Millisecond)
		check(campanile.DefaultClient.Do(ctx, "GET", "/v1/schedules/"+schedule+"/firings?state=succeeded", nil, &page))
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
