// An application that uses the Go SDK. Its argument is its name. Prints a line for each attempt that succeeds.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"

	"example.com/campanile"
)

var name = os.Args[1]

var overlaps = []campanile.Overlap{
	campanile.Allow, campanile.Skip, campanile.QueueOne, campanile.QueueAll, campanile.Replace, campanile.Terminate,
}

type payload struct {
	N int `json:"n"`
}

func tick(ctx context.Context, job *campanile.Job, got payload) error {
	if cause := context.Cause(ctx); errors.Is(cause, campanile.ErrCancelled) || errors.Is(cause, campanile.ErrLeaseLost) {
		return cause
	}
	if job.Attempt == 1 {
		return campanile.RetryAfter(errors.New("once more"), 100*time.Millisecond)
	}
	require(got.N == 7 && len(job.Payload) > 0 && job.Schedule == name+"/tick" && job.Labels["team"] == "shop", job)
	require(job.ScheduledAt.Before(job.Deadline) && job.Kind != "" && job.Traceparent != "", job)
	job.Log("logged")
	job.Logf("%d", got.N)
	fmt.Fprintln(job, "written")
	fmt.Println("succeeded", job.Firing, job.Attempt, job.FencingToken)
	return nil
}

func main() {
	token, err := os.ReadFile(os.Getenv("CAMPANILE_TOKEN_FILE"))
	require(err == nil, err)
	client := &campanile.Client{
		Endpoints:  strings.Split(os.Getenv("CAMPANILE_ENDPOINT"), ","),
		Token:      string(token),
		HTTPClient: &http.Client{},
		Logger:     slog.Default(),
	}
	app := campanile.App{Name: name, Client: client, Concurrency: 2, TTL: 30 * time.Second}
	app.Handle(campanile.Schedule{
		Name:     name + "/tick",
		Every:    time.Second,
		Payload:  payload{N: 7},
		Queue:    name,
		Priority: 5,
		Overlap:  overlaps[0],
		Retry:    campanile.Retry{MaxAttempts: 4, Initial: 100 * time.Millisecond, Max: time.Second, Factor: 2},
		Deadline: 10 * time.Minute,
		CatchUp:  campanile.CatchUp{Mode: "all", Window: campanile.Unlimited},
		Labels:   map[string]string{"team": "shop"},
		Extra:    map[string]any{"max_firings": 2},
	}, campanile.WithPayload(tick))
	var fails campanile.Handler = func(context.Context, *campanile.Job) error {
		return campanile.Permanent(errors.New("for good"))
	}
	app.Handle(campanile.Schedule{Name: name + "/fails", At: time.Now().Add(2 * time.Second)}, fails)
	app.Handle(campanile.Schedule{Name: name + "/rare", Cron: "*/7 3 29 2 *", TimeZone: "Europe/Berlin"}, fails)

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var changes *campanile.Changes
	changes, err = app.Apply(ctx)
	require(err == nil, err)
	require(len(changes.Created) == 3 && len(changes.Changed)+len(changes.Unchanged)+len(changes.Pruned) == 0, changes)
	var warning campanile.Warning = changes.Warnings[0]
	require(warning.Schedule == name+"/rare" && warning.Pointer != "" && warning.Message != "", warning)

	working, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- app.Run(working) }()
	succeeded := firings(ctx, client, "tick", "succeeded", 2)
	firings(ctx, campanile.DefaultClient, "fails", "failed", 1)
	stop()
	err = errors.Join(<-ended, app.Work(working, name))
	require(err == nil, err)
	var firing struct{ Attempts []struct{ Output string } }
	err = client.Do(ctx, "GET", "/v1/firings/"+succeeded, nil, &firing)
	require(err == nil && strings.Contains(firing.Attempts[len(firing.Attempts)-1].Output, "logged\n7\nwritten"), firing)

	invalid := map[string]any{"specs": []any{map[string]string{"cron": "61 * * * *"}}}
	err = client.Do(ctx, "PUT", "/v1/schedules/"+name+"/invalid", invalid, nil)
	var rejected *campanile.Error
	require(errors.As(err, &rejected) && rejected.Status == 422 && rejected.Code == "invalid_schedule", err)
	var field campanile.FieldError = rejected.Fields[0]
	require(rejected.Detail != "" && field.Schedule == "" && field.Pointer != "" && field.Detail != "" && field.Hint != "", field)
}

// firings waits until a schedule has this many firings in a state, and returns the id of one.
func firings(ctx context.Context, client *campanile.Client, schedule, state string, count int) string {
	for {
		var page struct{ Items []struct{ ID string } }
		err := client.Do(ctx, "GET", "/v1/schedules/"+name+"/"+schedule+"/firings?state="+state, nil, &page)
		require(err == nil, err)
		if len(page.Items) == count {
			return page.Items[0].ID
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func require(holds bool, found any) {
	if !holds {
		log.Panicf("unexpected: %+v", found)
	}
}
