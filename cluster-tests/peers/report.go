package main

import (
	"context"
	"fmt"
	"time"
)

// reportBesideJobs measures how late jobs start while the leader reads a million runs again and again for reports.
func reportBesideJobs(c *cluster, report report) {
	const count, schedules, window = 1_000_000, 100, 20 * time.Second
	client, first := c.system.(*campanile), time.Now().Add(time.Minute).Truncate(time.Second)
	due := func(id int) time.Time { return first.Add(time.Duration(id*10/(count+1)) * time.Second) }
	must(c.setAll(1, count, due))
	deliver(c, count, due)

	must(inParallel(8, 1, schedules, func(id int) error { return c.schedule(id, everySecond) }))
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	takeDelays := client.recordDelays(ctx)
	measure := func(name string, meanwhile func()) {
		takeDelays()
		for began := time.Now(); time.Since(began) < window; {
			meanwhile()
		}
		delays := takeDelays()
		report(name+": delay p50, ms", quantile(delays, 0.5))
		report(name+": longest delay, ms", quantile(delays, 1))
	}
	// The nodes write snapshots, and count the runs in the background.
	time.Sleep(time.Minute)
	measure("100 jobs a second, without a report", func() { time.Sleep(window) })
	report("the first report of a million runs, s", 1/perSecond(1, func() error { return client.onLeader("GET", "/v1/stats/schedules", "") }))
	// The totals of a day do not help with a period that ends inside of it.
	path := fmt.Sprintf("/v1/stats/schedules?before=%s", due(count).UTC().Format(time.RFC3339))
	measure("100 jobs a second, during reports", func() { must(client.onLeader("GET", path, "")) })
}
