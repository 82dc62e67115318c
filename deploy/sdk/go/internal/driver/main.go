// Driver maps the requests of the conformance suite to calls of the SDK. deploy/sdk/conformance/README.md has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

// millis is a duration or a time of the protocol.
type millis float64

func (m millis) duration() time.Duration {
	return time.Duration(m)*time.Millisecond + time.Duration((m-millis(int64(m)))*1e6)
}

// A ttl is a duration of the protocol, or "auto".
type ttl time.Duration

func (t *ttl) UnmarshalJSON(text []byte) error {
	if string(text) == `"auto"` {
		*t = ttl(campanile.AutoTTL)
		return nil
	}
	var given millis
	err := json.Unmarshal(text, &given)
	*t = ttl(given.duration())
	return err
}

type declaration struct {
	Name          string
	Formerly      []string
	MaxAttempts   int    `json:"max_attempts"`
	RetryForHours bool   `json:"retry_for_hours"`
	CatchUp       string `json:"catch_up"`
	Preset        string
	Cron          string
	TimeZone      *string `json:"time_zone"`
	Every         millis
	FixedDelay    millis `json:"fixed_delay"`
	Paused        bool
}

type timer struct {
	Delay    millis
	At       *int64
	Key      *string
	Payload  any
	IfAbsent bool `json:"if_absent"`
}

type request struct {
	declaration
	timer
	ID                               json.RawMessage
	Op, App, Namespace, Task, Prefix string
	Tasks, Jobs                      []declaration
	Memory, Follow                   bool
	Concurrency                      int
	TTL                              ttl
	By                               millis
	DrainWithin                      millis `json:"drain_within"`
	Timeout                          *millis
	Timers                           []timer
}

type object = map[string]any

var (
	app     *campanile.App
	tasks   map[string]*campanile.Task
	cluster *campaniletest.Cluster
	output  sync.Mutex
)

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if err := input.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if r.Op == "open" {
			answer(r)
		} else {
			go answer(r)
		}
	}
}

func answer(r request) {
	result, err := execute(r)
	var rejected *campanile.Error
	failure := object{"kind": "argument", "message": fmt.Sprint(err)}
	if errors.Is(err, context.DeadlineExceeded) {
		failure["kind"] = "unavailable"
	} else if errors.As(err, &rejected) {
		failure["kind"], failure["code"] = "api", rejected.Code
	}
	if err == nil {
		write(object{"id": r.ID, "ok": result})
	} else {
		write(object{"id": r.ID, "error": failure})
	}
	if r.Op == "run" {
		os.Exit(0)
	}
}

func write(line object) {
	output.Lock()
	defer output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func execute(r request) (any, error) {
	ctx, task := context.Background(), tasks[r.Task]
	if r.Timeout != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.Timeout.duration())
		defer cancel()
	}
	switch r.Op {
	case "open":
		return nil, open(r)
	case "apply":
		_, err := app.Apply(ctx)
		return nil, err
	case "run":
		return nil, app.Run(ctx)
	case "health":
		return app.Health().State, nil
	case "later":
		timer := r.newTimer()
		options := campanile.TimerOptions{Key: timer.Key, Payload: timer.Payload, IfAbsent: timer.IfAbsent}
		if r.At != nil {
			return task.At(ctx, timer.At, options)
		}
		return task.Later(ctx, timer.Delay, options)
	case "later_many":
		keys, err := task.LaterMany(ctx, each(r.Timers, timer.newTimer))
		return append([]string{}, keys...), err
	case "cancel":
		return task.Cancel(ctx, *r.Key)
	case "get":
		found, err := task.Get(ctx, *r.Key)
		if found == nil {
			return nil, err
		}
		return object{"key": found.Key, "at": found.At.UnixMilli(), "payload": found.Payload}, nil
	case "timers":
		found, err := campanile.Collect(task.Timers(ctx, r.Prefix))
		return each(found, func(timer campanile.Timer) string { return timer.Key }), err
	case "put":
		return raw(app.Schedules().Put(ctx, task, r.scheduleOfTask()))
	case "create":
		return raw(app.Schedules().Create(ctx, task, r.scheduleOfTask()))
	case "get_schedule":
		return raw(app.Schedules().Get(ctx, r.Name))
	case "delete_schedule":
		return nil, app.Schedules().Delete(ctx, r.Name)
	case "advance":
		return each(cluster.Advance(r.By.duration()), describe), nil
	case "release":
		release()
		return nil, nil
	}
	return nil, errors.New("unknown op " + r.Op)
}

func open(r request) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%v", reason)
		}
	}()
	app = &campanile.App{
		Name: r.App, Namespace: r.Namespace, Concurrency: r.Concurrency, TTL: time.Duration(r.TTL),
		DrainWithin: r.DrainWithin.duration(),
	}
	tasks = map[string]*campanile.Task{}
	for _, task := range r.Tasks {
		settings := task.schedule()
		options := campanile.TaskOptions{
			Formerly: task.Formerly, Retry: settings.Retry, CatchUp: settings.CatchUp, Extra: settings.Extra,
		}
		tasks[task.Name] = app.Task(task.Name, options, handler(task.Name))
	}
	for _, job := range r.Jobs {
		app.Handle(job.schedule(), handler(job.Name))
	}
	if r.Memory {
		cluster = campaniletest.New(test{}, app)
	}
	return nil
}

// test has the methods of a test that the test mode calls.
type test struct{ testing.TB }

func (test) Helper()                           {}
func (test) Cleanup(func())                    {}
func (test) Errorf(format string, args ...any) { log.Fatalf(format, args...) }
func (test) Fatalf(format string, args ...any) { log.Fatalf(format, args...) }

func (d declaration) schedule() campanile.Schedule {
	schedule := campanile.Schedule{Name: d.Name, Cron: d.Cron, TimeZone: given(d.TimeZone), Every: d.Every.duration()}
	schedule.Formerly, schedule.FixedDelay = d.Formerly, d.FixedDelay.duration()
	if d.RetryForHours {
		schedule.Retry = campanile.RetryForHours
	}
	if d.MaxAttempts != 0 {
		schedule.Retry.MaxAttempts = d.MaxAttempts
	}
	schedule.Extra = object{}
	if d.Paused {
		schedule.Extra["paused"] = true
	}
	if d.Preset != "" {
		schedule.Extra["preset"] = d.Preset
	}
	schedule.CatchUp.Mode = d.CatchUp
	return schedule
}

func (r request) scheduleOfTask() campanile.Schedule {
	schedule := r.schedule()
	schedule.Payload, schedule.Follow = r.Payload, r.Follow
	return schedule
}

func (t timer) newTimer() campanile.NewTimer {
	timer := campanile.NewTimer{Key: given(t.Key), Payload: t.Payload, IfAbsent: t.IfAbsent, Delay: t.Delay.duration()}
	if t.At != nil {
		timer.At = time.UnixMilli(*t.At)
	}
	return timer
}

// given returns a text in the form that can tell empty from absent.
func given(text *string) string {
	if text == nil {
		return ""
	}
	return campanile.NotEmpty(*text)
}

func raw(stored *campanile.StoredSchedule, err error) (any, error) {
	if stored == nil {
		return nil, err
	}
	return stored.Raw, err
}

func describe(result campanile.Result) object {
	text := ""
	if result.Err != nil {
		text = result.Err.Error()
	}
	return object{"timer": result.Job.Timer, "outcome": result.Outcome, "error": text, "output": result.Output}
}

func each[T, R any](items []T, convert func(T) R) []R {
	converted := make([]R, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}
