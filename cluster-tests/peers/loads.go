package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// The calls in flight when each sets one timer.
	callers = 64
	// The workers, and the most firings that each takes at once.
	workers, fetched = 8, 100
	// How long memory can settle before it is read.
	settling = 40 * time.Second
	// The first field of a cron expression has the seconds.
	everySecond = "* * * * * *"
)

// payload has about 80 bytes.
func payload(id int) string {
	return fmt.Sprintf(`{"id":%d,"customer":"cus_%012x","kind":"trial-reminder","locale":"en-GB"}`, id, id*2654435761)
}

// inAMonth spreads timers that must not fire, one a second.
func inAMonth(id int) time.Time {
	return time.Now().Add(720*time.Hour + time.Duration(id)*time.Second)
}

// inParallel calls do for each number from first to last, and returns the first error.
func inParallel(threads, first, last int, do func(number int) error) error {
	var next atomic.Int64
	errors := make(chan error, threads)
	for range threads {
		go func() {
			var err error
			for err == nil {
				number := first + int(next.Add(1)) - 1
				if number > last {
					break
				}
				err = do(number)
			}
			errors <- err
		}()
	}
	for range threads {
		if err := <-errors; err != nil {
			return err
		}
	}
	return nil
}

func perSecond(count int, do func() error) float64 {
	began := time.Now()
	must(do())
	return float64(count) / time.Since(began).Seconds()
}

// setEach implements the method of [system] with a function that sets one timer.
func setEach(first, last int, set func(id int, at time.Time) error) error {
	return inParallel(callers, first, last, func(id int) error { return set(id, inAMonth(id)) })
}

// burst sets timers with one call each, and then delivers as many others that have the same time.
func burst(c *cluster, report report) {
	count, lead := 20_000, 5*time.Second
	if _, ok := c.system.(*driven); ok {
		count, lead = 10_000, 4*time.Second
	}
	c.withCosts(report, "a timer set", count, func() {
		report("timers set a second, 64 callers", perSecond(count, func() error { return c.setEach(count+1, 2*count) }))
	})
	at := time.Now().Add(lead).Truncate(time.Second)
	due := func(int) time.Time { return at }
	must(c.setAll(1, count, due))
	c.withCosts(report, "a timer delivered", count, func() {
		deliver(c, count, due)
		report("due at once: delivered and settled a second", float64(count)/time.Since(at).Seconds())
	})
}

// cron creates schedules with one call each, and delivers their runs, which are due in the same second of each minute.
func cron(c *cluster, report report) {
	const count, lead = 20_000, 20 * time.Second
	at := time.Now().Add(lead).Truncate(time.Second)
	create := func(id int) error { return c.schedule(id, fmt.Sprintf("%d * * * * *", at.Second())) }
	c.withCosts(report, "a schedule created", count, func() {
		report("schedules created a second, 64 callers", perSecond(count, func() error { return inParallel(callers, 1, count, create) }))
	})
	// What the nodes do in the meantime is no cost of the runs.
	time.Sleep(time.Until(at) - time.Second)
	c.withCosts(report, "a cron run", count, func() {
		delays := deliver(c, count, func(int) time.Time { return at })
		report("20,000 cron schedules due together: delay p50, ms", quantile(delays, 0.5))
		report("20,000 cron schedules due together: delay p99, ms", quantile(delays, 0.99))
	})
}

// deliverSteadily delivers 500 timers in each of 5 seconds, and returns their delays.
func deliverSteadily(c *cluster, first time.Time) []float64 {
	const count = 2_500
	due := func(id int) time.Time { return first.Add(time.Duration((id-1)/500) * time.Second) }
	must(c.setAll(1, count, due))
	return deliver(c, count, due)
}

func steady(c *cluster, report report) {
	delays := deliverSteadily(c, time.Now().Add(3*time.Second).Truncate(time.Second))
	report("500 due each second: delay p50, ms", quantile(delays, 0.5))
	report("500 due each second: delay p99, ms", quantile(delays, 0.99))
}

// noisy is steady, while another team sets 8,000 timers a second.
func noisy(c *cluster, report report) {
	const interval = 50 * time.Millisecond
	first := time.Now().Add(3 * time.Second).Truncate(time.Second)
	must(c.flood(0, 0))
	flooded := make(chan float64)
	go func() {
		began, count := first.Add(-time.Second), 0
		for next := began; time.Since(first) < 5*time.Second; next, count = next.Add(interval), count+batchSize {
			time.Sleep(time.Until(next))
			must(c.flood(count+1, count+batchSize))
		}
		flooded <- float64(count) / time.Since(began).Seconds()
	}()
	report("beside a noisy neighbour: delay p99, ms", quantile(deliverSteadily(c, first), 0.99))
	report("the neighbour: timers set a second", <-flooded)
}

func empty(c *cluster, report report) {
	report("memory of an empty node, MB", c.residentAfterStart()/1e6)
	report("the same without the pages of its program, MB", median(c.memory("RssAnon"))/1e6)
}

// deliver waits until a firing of each timer or schedule is settled. It returns their delays in milliseconds.
func deliver(c *cluster, count int, due func(id int) time.Time) (delays []float64) {
	if time.Now().After(due(1)) {
		panic("the firings were due before all were set up: use a machine that is not busy")
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var lock sync.Mutex
	var settled, doubled atomic.Int64
	firings := map[int]string{}
	c.consume(ctx, func(d delivery) {
		lock.Lock()
		defer lock.Unlock()
		if first, isKnown := firings[d.id]; !isKnown {
			firings[d.id], delays = d.firing, append(delays, d.at.Sub(due(d.id)).Seconds()*1000)
		} else if first != d.firing {
			doubled.Add(1)
		}
	}, func() { settled.Add(1) })
	waitFor("all firings", func() bool {
		lock.Lock()
		defer lock.Unlock()
		return len(firings) == count && settled.Load() >= int64(count)
	})
	if doubled.Load() > 0 {
		panic(fmt.Sprintf("%s fired %d times twice", c.name(), doubled.Load()))
	}
	return delays
}

// million holds a million timers through a kill of all nodes.
func million(c *cluster, report report) {
	const count = 1_000_000
	before := c.residentAfterStart()
	report("timers set a second, in batches", perSecond(count, func() error { return c.setAll(1, count, inAMonth) }))
	time.Sleep(settling)
	report("one million: memory for each timer, bytes", (c.resident()-before)/count)
	c.killAll()
	report("one million: all nodes killed, until the first write, s", c.startAll())
}

func failover(c *cluster, report report) { loseLeader(c, report, "kills", c.kill, c.start) }

// suspend leaves the connections of the leader open, as a machine does that loses power.
func suspend(c *cluster, report report) {
	send := func(signal syscall.Signal) func(int) {
		return func(node int) { must(c.nodes[node].Process.Signal(signal)) }
	}
	loseLeader(c, report, "suspensions", send(syscall.SIGSTOP), send(syscall.SIGCONT))
}

// loseLeader fails the leader three times while 100 schedules fire each second, and counts the firings of 30 s after each.
func loseLeader(c *cluster, report report, faults string, fail, repair func(node int)) {
	const schedules, rounds, window = 100, 3, 30
	must(inParallel(8, 1, schedules, func(id int) error { return c.schedule(id, everySecond) }))
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var lock sync.Mutex
	seen, last, longest := map[string]bool{}, time.Now(), time.Duration(0)
	c.consume(ctx, func(d delivery) {
		lock.Lock()
		defer lock.Unlock()
		if !seen[d.firing] {
			seen[d.firing], longest, last = true, max(longest, time.Since(last)), time.Now()
		}
	}, func() {})
	// Each window starts at 0.9 of a second, when the firings of that second have arrived.
	start := time.Now().Truncate(time.Second).Add(4900 * time.Millisecond)
	time.Sleep(time.Until(start))
	lock.Lock()
	before := len(seen)
	longest = 0
	lock.Unlock()
	for round := range rounds {
		leader := c.waitForLeader()
		fail(leader)
		time.Sleep(20 * time.Second)
		repair(leader)
		time.Sleep(time.Until(start.Add(time.Duration(round+1) * window * time.Second)))
	}
	lock.Lock()
	defer lock.Unlock()
	report("firings lost in three "+faults+" of the leader, of 9,000", float64(schedules*rounds*window-(len(seen)-before)))
	report(faults+": longest pause between firings of every second, s", longest.Seconds())
}
