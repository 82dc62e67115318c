// Runs two timers with automatic leases. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"example.com/campanile"
)

var name = os.Args[1]

func sendBill(_ context.Context, job *campanile.Job) error {
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	app := &campanile.App{Name: name, Namespace: name, TTL: campanile.AutoTTL, IgnoreSignals: true, WaitForToken: true}
	bill := app.Task("bill", campanile.TaskOptions{}, sendBill)
	require(len(must(app.Apply(ctx)).Created) == 1, "not created")
	path := "/v1/schedules/" + name + "/bill"
	var stored struct{ Labels map[string]string }
	check(campanile.DefaultClient.Do(ctx, "GET", path, nil, &stored))
	require(stored.Labels["campanile.environment"] == name, stored)

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	for _, key := range []string{"ada", "bob"} {
		must(bill.Later(ctx, 100*time.Millisecond, campanile.TimerOptions{Key: key}))
	}
	var page struct{ Items []struct{ ID string } }
	for len(page.Items) < 2 {
		time.Sleep(100 * time.Millisecond)
		check(campanile.DefaultClient.Do(ctx, "GET", path+"/firings?state=succeeded", nil, &page))
	}
	stop()
	check(<-ended)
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
