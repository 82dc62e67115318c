package campanile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	maxKey     = 256
	maxPayload = 64 << 10
	// maxDelay is 100 years.
	maxDelay = 36_525 * 24 * time.Hour
	// maxTimers is the maximum number of timers in one request.
	maxTimers = 10_000
)

// TaskOptions say how the firings of a task are handled. The fields are those of a [Schedule].
type TaskOptions struct {
	Description string
	// Payload is the payload of timers and schedules that have none.
	Payload  any
	Queue    string
	Priority int
	// Overlap never drops a timer. By default timers run concurrently, and with [Skip], [QueueOne] and [QueueAll] one
	// after the other.
	Overlap  Overlap
	Retry    Retry
	Deadline time.Duration
	// CatchUp applies to the [Schedules] of the task. A timer fires however late it is.
	CatchUp CatchUp
	Labels  map[string]string
	Extra   map[string]any
	// Formerly has up to 8 earlier names, without a namespace. The task keeps their timers, schedules and history.
	Formerly []string
}

// A Task is a function without a time. It runs once for each of its timers, and for the [Schedules] that name it.
//
// Its methods can be called from many goroutines, also in a process that runs no jobs. They return when the cluster has
// committed the change, and wait for a first apply that is in progress. Concurrent changes share requests. Without a
// deadline in ctx, a call gives up after 30 seconds. If a call gives up, the cluster may still have made the change.
//
// If the task does not exist in the cluster, a change of its timers creates the declared tasks that are missing.
type Task struct {
	app      *App
	schedule Schedule
	// path is the path of the timers.
	path    string
	changes changeQueue
}

// Task declares a function without a time, as a schedule of this name. The name can have a namespace. It panics if a
// task with the name exists in any namespace, a job has the name, or the handler is nil. Former names count as names.
func (a *App) Task(name string, options TaskOptions, handler Handler) *Task {
	schedule := Schedule{
		Name:        qualify(name, a.Namespace),
		Description: options.Description,
		Payload:     options.Payload,
		Queue:       options.Queue,
		Priority:    options.Priority,
		Overlap:     options.Overlap,
		Retry:       options.Retry,
		Deadline:    options.Deadline,
		CatchUp:     options.CatchUp,
		Labels:      options.Labels,
		Extra:       options.Extra,
		Formerly:    slices.Clone(options.Formerly),
	}
	_, schedule.handler, _ = strings.Cut(schedule.Name, "/")
	a.Handle(schedule, handler)
	return &Task{app: a, schedule: schedule, path: a.schedulePath(name) + "/timers"}
}

// Name returns the name of the schedule of the task, as namespace/name.
func (t *Task) Name() string {
	return t.schedule.Name
}

// TimerOptions are the key and the payload of a new timer.
type TimerOptions struct {
	// Key identifies the timer in its task: any text of at most 256 bytes. A timer that waits under the same key is
	// replaced. The default is a random key. For a key from a user or a database, use [NotEmpty].
	Key string
	// Payload is sent to the job as JSON, at most 64 KiB. The default is the payload of the task.
	Payload any
	// IfAbsent keeps a timer that waits under the key as it is.
	IfAbsent bool
}

// A NewTimer is one of the timers of [Task.LaterMany]. Key, Payload and IfAbsent are those of [TimerOptions].
type NewTimer struct {
	Key      string
	Payload  any
	IfAbsent bool
	// Delay is the time until the timer fires. Set Delay or At. Without both, the timer fires now.
	Delay time.Duration
	// At is the time at which the timer fires.
	At time.Time
}

// A Timer waits in the cluster.
type Timer struct {
	// Key identifies the timer in its task.
	Key string `json:"key"`
	// At is the time at which it fires.
	At time.Time `json:"at"`
	// Payload is null if the job gets the payload of the task.
	Payload json.RawMessage `json:"payload"`
}

// Later runs the task once after a delay between zero and 100 years. It returns the key of the timer.
func (t *Task) Later(ctx context.Context, delay time.Duration, options TimerOptions) (key string, err error) {
	return t.set(ctx, NewTimer{Key: options.Key, Payload: options.Payload, IfAbsent: options.IfAbsent, Delay: delay})
}

// At runs the task once at a time. A past time means now. It returns the key of the timer.
func (t *Task) At(ctx context.Context, at time.Time, options TimerOptions) (key string, err error) {
	if at.IsZero() {
		return "", errors.New("campanile: the time of the timer is not set: for now, use time.Now()")
	}
	return t.set(ctx, NewTimer{Key: options.Key, Payload: options.Payload, IfAbsent: options.IfAbsent, At: at})
}

func (t *Task) set(ctx context.Context, timer NewTimer) (string, error) {
	c, err := timer.change()
	if err != nil {
		return "", fmt.Errorf("campanile: %w", err)
	}
	c.traceparent = t.app.traceparent(ctx)
	if _, err := t.submit(ctx, c); err != nil {
		return "", err
	}
	return c.key, nil
}

// LaterMany sets up to 10,000 timers with different keys in one request of at most 16 MiB. Either all are set or none.
// It returns their keys, in the same order.
func (t *Task) LaterMany(ctx context.Context, timers []NewTimer) (keys []string, err error) {
	if len(timers) > maxTimers {
		return nil, fmt.Errorf("campanile: %d timers, and one call takes at most %d: make several", len(timers), maxTimers)
	}
	if len(timers) == 0 {
		return nil, nil
	}
	changes, keys := make([]*change, len(timers)), make([]string, len(timers))
	traceparent := t.app.traceparent(ctx)
	for i, timer := range timers {
		if changes[i], err = timer.change(); err != nil {
			return nil, fmt.Errorf("campanile: timer %d: %w", i, err)
		}
		keys[i], changes[i].traceparent = changes[i].key, traceparent
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	if err := t.postChanges(ctx, changes, nil, nil); err != nil {
		return nil, err
	}
	return keys, nil
}

// Cancel removes a timer, and reports whether one waited under the key. If so, it does not fire.
func (t *Task) Cancel(ctx context.Context, key string) (bool, error) {
	if err := checkKey(key); err != nil {
		return false, fmt.Errorf("campanile: %w", err)
	}
	return t.submit(ctx, &change{key: key, item: appendText(nil, key), isCancel: true})
}

// Get returns the timer that waits under a key, or nil.
func (t *Task) Get(ctx context.Context, key string) (*Timer, error) {
	if err := checkKey(key); err != nil {
		return nil, fmt.Errorf("campanile: %w", err)
	}
	// A key is the first one with its own prefix. Unlike a path, a query can hold every key.
	var first page[Timer]
	r := request{method: http.MethodGet, path: t.path + "?limit=1&prefix=" + url.QueryEscape(key)}
	if err := t.app.do(ctx, r, &first); err != nil || len(first.Items) == 0 || first.Items[0].Key != key {
		return nil, t.explain(err)
	}
	return &first.Items[0], nil
}

// Timers iterates over the waiting timers whose keys have a prefix, ordered by key. Without a prefix, it iterates over
// all, ordered by time. An error is the last item. From Go 1.23 on, the result works in a range loop.
func (t *Task) Timers(ctx context.Context, prefix string) func(yield func(Timer, error) bool) {
	query := url.Values{}
	if prefix != "" {
		query.Set("prefix", prefix)
	}
	return iterate[Timer](ctx, t.app, t.path, query)
}

// post sends changes of timers. If the task does not exist, it creates the task and repeats the request once.
func (t *Task) post(ctx context.Context, r request, result any) error {
	err := t.app.send(ctx, r, result)
	if !hasCode(err, "not_found") {
		return err
	}
	d, refusal := t.app.deployment()
	if refusal == nil {
		d.onFailure = r.onFailure
		refusal = d.createMissingTasks(ctx)
	}
	if refusal != nil {
		return fmt.Errorf("%w; this one cannot: %v", t.explain(err), refusal)
	}
	return t.explain(t.app.send(ctx, r, result))
}

// explain adds the remedy to the error for a schedule that does not exist.
func (t *Task) explain(err error) error {
	if hasCode(err, "not_found") {
		return fmt.Errorf("%w: a process must store the task %s first, with Run or Apply", err, t.Name())
	}
	return err
}

// change checks a timer, and encodes it as an item of a batch.
func (n NewTimer) change() (*change, error) {
	if n.Key == "" {
		n.Key = newKey()
	}
	if err := checkKey(n.Key); err != nil {
		return nil, err
	}
	payload := []byte("null")
	if n.Payload != nil {
		var err error
		if payload, err = encodeJSON(n.Payload); err != nil {
			return nil, fmt.Errorf("cannot write the payload as JSON: %w", err)
		}
	}
	var when string
	switch {
	case len(payload) > maxPayload:
		return nil, fmt.Errorf("the payload has %d bytes, and at most %d: send a reference to it", len(payload), maxPayload)
	case n.Delay < 0 || n.Delay > maxDelay:
		return nil, fmt.Errorf("the delay %v is not between zero and 100 years: for a past time, use At", n.Delay)
	case n.At.IsZero():
		when = `"delay":"` + cmp.Or(durationText(n.Delay), "0s")
	case n.Delay == 0:
		when = `"at":"` + timeText(n.At)
	default:
		return nil, errors.New("the timer has Delay and At: set only one")
	}
	item := appendText(append(make([]byte, 0, 96+len(n.Key)+len(payload)), `{"key":`...), n.Key)
	item = append(append(item, ','), when...)
	item = append(append(item, `","payload":`...), payload...)
	if n.IfAbsent {
		item = append(item, `,"if_absent":true`...)
	}
	return &change{key: n.Key, item: append(item, '}')}, nil
}

func checkKey(key string) error {
	if key == missingText {
		key = ""
	}
	if len(key) == 0 || len(key) > maxKey {
		return fmt.Errorf("a key has 1 to %d bytes, and this one has %d: use an id, or a hash of a longer text", maxKey, len(key))
	}
	if !utf8.ValidString(key) {
		return fmt.Errorf("the key %q is not UTF-8: encode it as hex", key)
	}
	return nil
}

// appendText appends a JSON string.
func appendText(to []byte, text string) []byte {
	// Every string can be encoded.
	encoded, _ := json.Marshal(text)
	return append(to, encoded...)
}
