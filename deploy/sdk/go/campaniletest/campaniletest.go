// Package campaniletest tests the jobs and tasks of an application without a cluster.
//
//	cluster := campaniletest.New(t, app)
//	signUp(ctx, "ada") // calls remind.Later
//	results := cluster.Advance(14 * 24 * time.Hour)
//
// Timers and schedules are kept in memory. Only timers fire, each one once: there are no retries, no overlap rules and
// no scheduled times. Cron patterns and time zones are not checked. Of [campanile.Schedules], only Create, Put, Get,
// List and Delete work. Do not call [campanile.App.Run].
package campaniletest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"example.com/campanile"
)

// maxFirings limits one call of Advance, because a task can set a timer that is due at once.
const maxFirings = 100_000

// A Cluster stands in for the cluster of one application. Its clock starts at the current time, and moves only in
// [Cluster.Advance].
type Cluster struct {
	t   testing.TB
	app *campanile.App

	mutex   sync.Mutex
	now     time.Time
	firings int
	// timers has the timers of each task by their keys, and schedules the definitions. Both use namespace/name.
	timers    map[string]map[string]campanile.Timer
	schedules map[string]map[string]json.RawMessage
	// lastSuccesses has the scheduled time of the last successful run of each declared job and task.
	lastSuccesses map[string]time.Time
}

// New connects an application to a new cluster in memory, until the test ends.
func New(t testing.TB, app *campanile.App) *Cluster {
	c := &Cluster{
		t:             t,
		app:           app,
		now:           time.Now().UTC().Truncate(time.Millisecond),
		timers:        map[string]map[string]campanile.Timer{},
		schedules:     map[string]map[string]json.RawMessage{},
		lastSuccesses: map[string]time.Time{},
	}
	before := app.Client
	t.Cleanup(func() { app.Client = before })
	app.Client = &campanile.Client{
		Endpoints: []string{"http://campaniletest.invalid"},
		// A token keeps the client from reading the file that the environment names.
		Token:      "test",
		HTTPClient: &http.Client{Transport: c.routes()},
	}
	return c
}

// Now returns the time of the cluster.
func (c *Cluster) Now() time.Time {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.now
}

// Timers returns the waiting timers of a task, ordered by time and then by key.
func (c *Cluster) Timers(task *campanile.Task) []campanile.Timer {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.sortedTimers(task.Name())
}

// Advance moves the clock, and runs the timers that become due, one after the other in the order of their times. That
// includes timers that these jobs set.
func (c *Cluster) Advance(d time.Duration) []campanile.Result {
	c.t.Helper()
	var results []campanile.Result
	for end := c.Now().Add(max(d, 0)); len(results) < maxFirings; {
		name, timer, isDue := c.takeDue(end)
		if !isDue {
			return results
		}
		job := c.newJob(name, timer.Payload)
		job.Kind, job.Timer = "timer", timer.Key
		results = append(results, c.app.Call(context.Background(), job))
	}
	c.t.Fatalf("campaniletest: %d timers have fired in one call: check for a task that sets timers without end", maxFirings)
	return results
}

// Run runs the function of a task once. A nil payload means that of the task.
func (c *Cluster) Run(task *campanile.Task, payload any) campanile.Result {
	c.t.Helper()
	return c.RunJob(task.Name(), payload)
}

// RunJob is like [Cluster.Run] for the name of a declared job or task.
func (c *Cluster) RunJob(name string, payload any) campanile.Result {
	c.t.Helper()
	if !strings.Contains(name, "/") {
		name = cmp.Or(c.app.Namespace, "default") + "/" + name
	}
	result := c.app.Call(context.Background(), c.newJob(name, c.encode(payload)))
	if result.Outcome == "succeeded" {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		c.lastSuccesses[name] = result.Job.ScheduledAt
	}
	return result
}

// takeDue removes the first timer that is due at the end, and moves the clock to its time, or else to the end.
func (c *Cluster) takeDue(end time.Time) (name string, first campanile.Timer, isDue bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for task, timers := range c.timers {
		for _, timer := range timers {
			if !timer.At.After(end) && (!isDue || cmp.Or(byTime(timer, first), cmp.Compare(task, name)) < 0) {
				name, first, isDue = task, timer, true
			}
		}
	}
	if c.now = end; isDue {
		c.now = first.At
		delete(c.timers[name], first.Key)
	}
	return name, first, isDue
}

// newJob returns the first attempt of a firing of a declared schedule.
func (c *Cluster) newJob(name string, payload json.RawMessage) *campanile.Job {
	c.t.Helper()
	schedule, isDeclared := c.declared(name)
	if !isDeclared {
		c.t.Fatalf("campaniletest: the application does not declare %s: use a name from App.Jobs", name)
	}
	namespace, local, _ := strings.Cut(name, "/")
	if rejected := checkName(namespace, local); rejected != nil {
		c.t.Fatalf("campaniletest: a node refuses %q: %v", name, rejected)
	}
	if len(payload) == 0 || string(payload) == "null" {
		payload = c.encode(schedule.Payload)
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.firings++
	job := &campanile.Job{
		Firing:       fmt.Sprintf("frg_%032d", c.firings),
		Schedule:     name,
		ScheduledAt:  c.now,
		LastSuccess:  c.lastSuccesses[name],
		TimeZone:     c.timeZone(schedule),
		Attempt:      1,
		FencingToken: uint64(c.firings),
		Kind:         "manual",
		Deadline:     time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		Labels:       map[string]string{"application": c.app.Name},
		Payload:      payload,
	}
	for key, value := range schedule.Labels {
		job.Labels[key] = value
	}
	if schedule.IsTask() {
		_, job.Handler, _ = strings.Cut(name, "/")
	}
	return job
}

// timeZone returns the first zone other than UTC, as a node does.
func (c *Cluster) timeZone(schedule campanile.Schedule) string {
	type spec struct {
		TimeZone string `json:"time_zone"`
	}
	var extra struct {
		Specs  []spec
		Period spec
	}
	// Only a node checks definitions, so a field of another type counts as absent.
	_ = json.Unmarshal(c.encode(schedule.Extra), &extra)
	if extra.Specs == nil {
		extra.Specs = []spec{{schedule.TimeZone}}
	}
	for _, spec := range append(extra.Specs, extra.Period) {
		if spec.TimeZone != "" && spec.TimeZone != "UTC" {
			return spec.TimeZone
		}
	}
	return "UTC"
}

func (c *Cluster) declared(name string) (campanile.Schedule, bool) {
	for _, schedule := range c.app.Jobs() {
		if schedule.Name == name {
			return schedule, true
		}
	}
	return campanile.Schedule{}, false
}

func (c *Cluster) encode(payload any) json.RawMessage {
	c.t.Helper()
	text, err := json.Marshal(payload)
	if err != nil {
		c.t.Fatalf("campaniletest: cannot write the payload as JSON: %v", err)
	}
	return text
}

// sortedTimers returns the timers of a task. The caller must hold the mutex.
func (c *Cluster) sortedTimers(name string) []campanile.Timer {
	var timers []campanile.Timer
	for _, timer := range c.timers[name] {
		timers = append(timers, timer)
	}
	slices.SortFunc(timers, byTime)
	return timers
}

func byTime(a, b campanile.Timer) int {
	return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Key, b.Key))
}
