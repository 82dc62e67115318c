package campanile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

var (
	// ErrCancelled is the cause of a job's context if the cluster asks the job to stop, because a newer firing replaces
	// it. The firing ends as cancelled if the job then returns an error.
	ErrCancelled = errors.New("the job was cancelled")
	// ErrLeaseLost is the cause of a job's context if a user cancelled the firing, its deadline is near, or another
	// worker may run it. The result does not count.
	ErrLeaseLost = errors.New("the lease is lost")
	// ErrShutdown is the cause of a job's context if the job still runs at the end of [App.DrainWithin]. The firing is
	// tried again if the job then returns an error.
	ErrShutdown = errors.New("the process shuts down")
)

// A Handler runs a job.
//
// If it returns nil, the firing succeeded. After an error, the firing is tried again while attempts are left; see
// [Permanent] and [RetryAfter] for other results. A panic counts as an error.
//
// The context ends if the job must stop. [context.Cause] then returns [ErrCancelled] or an error that wraps
// [ErrLeaseLost]. When the worker shuts down, a running job completes, unless [App.DrainWithin] is set.
//
// A firing can run more than once, for example after a crash. Use [Job.Firing] as an idempotency key, and pass
// [Job.FencingToken] to the systems that the job writes to.
type Handler func(ctx context.Context, job *Job) error

// WithPayload returns a handler that decodes the payload of the firing into a value of type T. If the payload does
// not fit, the firing fails and is not tried again.
func WithPayload[T any](handler func(ctx context.Context, job *Job, payload T) error) Handler {
	return func(ctx context.Context, job *Job) error {
		var payload T
		if len(job.Payload) > 0 {
			if err := json.Unmarshal(job.Payload, &payload); err != nil {
				return Permanent(fmt.Errorf("the payload does not fit: %w", err))
			}
		}
		return handler(ctx, job, payload)
	}
}

// WithResult is like [WithPayload] for a function that returns a value. After a success, the value is added to the
// output as a line: a string as it is, anything else as JSON.
func WithResult[T, R any](handler func(ctx context.Context, job *Job, payload T) (R, error)) Handler {
	return WithPayload(func(ctx context.Context, job *Job, payload T) error {
		result, err := handler(ctx, job, payload)
		if err != nil {
			return err
		}
		if text, isText := any(result).(string); isText {
			job.Log(text)
		} else if text, err := encodeJSON(result); err != nil {
			job.Logf("%+v", result)
		} else if string(text) != "null" {
			job.Log(string(text))
		}
		return nil
	})
}

// A Period is the time for which a schedule with `after` runs once. It includes From, and not Until.
type Period struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// A Job is one attempt of a firing.
type Job struct {
	// Firing is the id of the firing. It is the same in each attempt.
	Firing string `json:"firing"`
	// Schedule is the name of the schedule, as namespace/name.
	Schedule string `json:"schedule"`
	// ScheduledAt is the scheduled time. It is the same in each attempt.
	ScheduledAt time.Time `json:"scheduled_at"`
	// LastSuccess is the latest ScheduledAt of the schedule's successful firings, or the zero time if there is none. It is
	// the same in each attempt. An incremental job processes the span from there to its own ScheduledAt. In a backfill, it
	// can be the later time.
	LastSuccess time.Time `json:"last_success"`
	// TimeZone is the IANA time zone of the schedule, such as "Europe/Berlin" or "UTC", for [time.LoadLocation].
	TimeZone string `json:"time_zone"`
	// Attempt is the number of the attempt, starting at 1.
	Attempt int `json:"attempt"`
	// FencingToken grows with each attempt of a schedule. A system that remembers the highest token can reject a worker
	// that was stalled and has lost its lease. Compare it per Firing, because timers and triggers run concurrently. To
	// compare it per resource, the schedule needs a concurrency key, or an [Overlap] other than [Auto] and [Allow].
	FencingToken uint64 `json:"fencing_token"`
	// Kind says why the firing exists: "scheduled", "catch_up", "manual", "backfill", "rerun", "follow_up" or "timer".
	Kind string `json:"kind"`
	// Timer is the key of the timer that caused the firing, if one did.
	Timer string `json:"timer"`
	// Period is the day, or another period, that the job runs for if its schedule has `after`. Otherwise it is nil.
	Period *Period `json:"period"`
	// Handler is the name of the task that runs the firing. It is empty for a job from [App.Handle].
	Handler string `json:"handler"`
	// Deadline is the time at which the job must end. It is in the year 9999 if the schedule has no deadline.
	Deadline time.Time `json:"deadline"`
	// Labels are the labels of the schedule.
	Labels map[string]string `json:"labels"`
	// Traceparent is the W3C trace context of the attempt.
	Traceparent string `json:"traceparent"`
	// InheritsTrace is true if Traceparent is that of the request that set the timer or triggered the firing. Otherwise
	// it is not the parent of any span.
	InheritsTrace bool `json:"inherits_trace"`
	// Payload is the payload of the timer or the schedule. [WithPayload] decodes it.
	Payload json.RawMessage `json:"payload"`
	// Checkpoint is the last value that this or an earlier attempt gave to [Job.SaveCheckpoint], or nil.
	Checkpoint json.RawMessage `json:"checkpoint"`

	output output
	// store sends a checkpoint to the cluster. It is nil in a test without one.
	store func(ctx context.Context, checkpoint json.RawMessage) error
}

// Log adds a line to the output of the job. It formats its arguments like [fmt.Println].
//
// The output can be read while the job runs. The cluster keeps the first and the last 64 KiB.
func (j *Job) Log(args ...any) {
	fmt.Fprintln(j, args...)
}

// Logf adds a line to the output of the job. It formats its arguments like [fmt.Printf].
func (j *Job) Logf(format string, args ...any) {
	fmt.Fprintf(j, format+"\n", args...)
}

// Write adds text to the output of the job, so that a job can be the output of a command or a logger. It never fails.
func (j *Job) Write(text []byte) (int, error) {
	return j.output.Write(text)
}

// Permanent wraps the error of a job that must not be tried again. It returns nil for nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return &jobError{error: err, outcome: "failed"}
}

// RetryAfter wraps the error of a job whose next attempt must wait at least this long, up to one hour. It also gives a
// job with the preset "cron" another attempt, except after [ErrShutdown]. It returns nil for nil.
func RetryAfter(err error, wait time.Duration) error {
	if err == nil {
		return nil
	}
	return &jobError{error: err, outcome: "retry", wait: wait}
}

// A jobError says how the cluster continues after an error.
type jobError struct {
	error
	outcome string
	wait    time.Duration
}

func (e *jobError) Unwrap() error { return e.error }
