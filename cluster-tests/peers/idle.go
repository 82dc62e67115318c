package main

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	sdk "example.com/campanile"
)

// idleWorkers measures what 500 workers without work cost the nodes, without and with their health checks.
func idleWorkers(c *cluster, report report) {
	const count, window = 500, 40 * time.Second
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var checks atomic.Bool
	for worker := range count {
		connections := &http.Transport{}
		send := transport(func(request *http.Request) (*http.Response, error) {
			if request.URL.Path == "/readyz" && !checks.Load() {
				return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("ok\n"))}, nil
			}
			return connections.RoundTrip(request)
		})
		client := &sdk.Client{Endpoints: c.api[:], HTTPClient: &http.Client{Transport: send}, Logger: slog.New(slog.DiscardHandler)}
		app := &sdk.App{Name: "q" + strconv.Itoa(worker%10), Client: client}
		app.Task("remind", sdk.TaskOptions{}, func(context.Context, *sdk.Job) error { return nil })
		go app.Work(ctx)
		// Requests that arrive together would be cheaper.
		time.Sleep(13 * time.Millisecond)
	}
	applied := func() float64 {
		var status struct{ Applied float64 }
		must(c.system.(*campanile).call(0, "GET", "/v1/cluster", "", &status))
		return status.Applied
	}
	entries := applied()
	for _, phase := range []string{"without", "with"} {
		checks.Store(phase == "with")
		before := c.cpuTime()
		time.Sleep(window)
		report("500 idle workers "+phase+" health checks: cores of all nodes", (c.cpuTime()-before)/window.Seconds())
	}
	report("500 idle workers: log entries", applied()-entries)
}
