package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// tenMillion fills a cluster of Campanile with timers while a schedule fires each second. Then it kills leaders, and wipes a node.
func tenMillion(c *cluster, report report) {
	const million = 1_000_000
	client, empty := c.system.(*campanile), c.residentAfterStart()
	var peak float64
	report("failover of an empty cluster, s", killLeaders(c, &peak))

	must(c.schedule(0, everySecond))
	ctx, stop := context.WithCancel(context.Background())
	takeDelays := client.recordDelays(ctx)
	for _, step := range [][2]int{{1, million}, {million + 1, 10 * million}} {
		first, last := step[0], step[1]
		rate := perSecond(last-first+1, func() error { return c.setAll(first, last, inAMonth) })
		report(fmt.Sprintf("timers set a second, up to %d million", last/million), rate)
		time.Sleep(settling)
		report(fmt.Sprintf("memory for each timer at %d million, bytes", last/million), (c.resident()-empty)/float64(last))
	}
	stop()
	resting := c.resident()
	report("highest memory of a node while they are set, against its resting memory", slices.Max(c.memory("VmHWM"))/resting)
	delays := takeDelays()
	report("a schedule of every second meanwhile: delay p50, ms", quantile(delays, 0.5))
	report("a schedule of every second meanwhile: longest delay, ms", quantile(delays, 1))
	report("failover at ten million, s", killLeaders(c, &peak))

	wiped, began := (c.waitForLeader()+1)%3, time.Now()
	c.kill(wiped)
	must(os.RemoveAll(c.path(wiped, "")))
	c.start(wiped)
	waitFor("the wiped node", func() bool { return client.isReady(wiped) && client.timersOn(wiped) >= 10*million })
	report("a wiped node has all timers after, s", time.Since(began).Seconds())
	peak = max(peak, slices.Max(c.memory("VmHWM")))
	report("highest memory of a node, MB", peak/1e6)
	report("highest memory of a node, against its resting memory", peak/resting)
}

// killLeaders returns the median time from the kill of the leader to the next write, and raises peak to the highest memory.
func killLeaders(c *cluster, peak *float64) float64 {
	var seconds []float64
	for range 5 {
		*peak = max(*peak, slices.Max(c.memory("VmHWM")))
		leader, began := c.waitForLeader(), time.Now()
		c.kill(leader)
		seconds = append(seconds, c.waitForWrite(began))
		c.start(leader)
		waitFor("the former leader", func() bool { return c.system.(*campanile).isReady(leader) })
		time.Sleep(time.Second)
	}
	return median(seconds)
}

// millionSchedules stores a million daily schedules, each with its own payload.
func millionSchedules(c *cluster, report report) {
	const count, perRequest = 1_000_000, 20_000
	zones := []string{"Europe/Berlin", "Europe/London", "America/New_York", "America/Sao_Paulo", "Asia/Tokyo"}
	client, empty := c.system.(*campanile), c.residentAfterStart()
	// The hour is half a day away in UTC, and so in no zone of the list within the next two hours.
	hour := (time.Now().UTC().Hour() + 13) % 24
	report("schedules stored a second", perSecond(count, func() error {
		return inParallel(1, 0, count/perRequest-1, func(request int) error {
			var set []string
			for id := request * perRequest; id < (request+1)*perRequest; id++ {
				set = append(set, fmt.Sprintf(
					`{"name":"report-%d","specs":[{"cron":"%d %d * * *","time_zone":%q}],"target":{"queue":{"name":"q","handler":"report"}},"payload":%s}`,
					id, id%60, hour, zones[id/60%len(zones)], payload(id)))
			}
			return client.onLeader("POST", "/v1/apply", `{"schedules":[`+strings.Join(set, ",")+`]}`)
		})
	}))
	time.Sleep(2 * settling)
	report("one million: memory for each schedule, bytes", (c.resident()-empty)/count)
}
