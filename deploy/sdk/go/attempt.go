package campanile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// reportTime is the minimum time for one request that reports a result. A worker that stops sends no further one.
	reportTime = 10 * time.Second
	// watchDelay is the time before each request that waits for a cancellation. A shorter job sends none.
	watchDelay = 500 * time.Millisecond
	// otherVersionWait is the wait before the next attempt of a job that this process does not declare.
	otherVersionWait = 30 * time.Second
	// maxRetryWait is the longest wait that a job can ask for.
	maxRetryWait = time.Hour
	// maxPanicFrames is the maximum number of calls that the error of a panic keeps.
	maxPanicFrames = 100
)

var (
	errExited       = errors.New("the function called runtime.Goexit")
	errNearDeadline = errors.New("the deadline is too near")
	errCutoff       = fmt.Errorf("%w: the deadline is about to pass", ErrLeaseLost)
)

// A panicError is the panic of a job.
type panicError struct {
	message string
	stack   string
	callers []uintptr
}

// newPanicError must be called by the deferred function that has recovered, while the stack still has the panic.
func newPanicError(reason any) *panicError {
	callers := make([]uintptr, maxPanicFrames)
	// Skips runtime.Callers, this function and the deferred one.
	count := runtime.Callers(3, callers)
	return &panicError{message: fmt.Sprintf("panic: %v", reason), stack: string(debug.Stack()), callers: callers[:count]}
}

func (e *panicError) Error() string { return e.message }

// StackTrace returns where the job panicked. Error trackers such as Sentry look for a method with this name.
func (e *panicError) StackTrace() []uintptr { return e.callers }

// A lease is the right to run one attempt of a firing, and the job.
type lease struct {
	Job
	ID        string    `json:"lease"`
	StartedAt time.Time `json:"started_at"`
	// MayOutlive is true if the job continues while no node extends the lease.
	MayOutlive bool `json:"may_outlive_lease"`
	// Exclusive is true if the job must not start beside another exclusive one of its schedule.
	Exclusive bool `json:"exclusive"`

	timer leaseTimer
	// hasPassedSlot is true if the request with the report has taken over the slot of this job.
	hasPassedSlot bool
}

// An observedContext records whether a function can have noticed that it must stop.
type observedContext struct {
	context.Context
	isObserved atomic.Bool
}

func (c *observedContext) Done() <-chan struct{} {
	c.isObserved.Store(true)
	return c.Context.Done()
}

func (c *observedContext) Err() error {
	err := c.Context.Err()
	if err != nil {
		c.isObserved.Store(true)
	}
	return err
}

func (c *observedContext) Value(key any) any {
	value := c.Context.Value(key)
	// This is how [context.Cause] finds the reason.
	if _, isContext := value.(context.Context); isContext {
		c.isObserved.Store(true)
	}
	return value
}

type settleRequest struct {
	// Lease is set only in a batch.
	Lease      string `json:"lease,omitempty"`
	Outcome    string `json:"outcome"`
	Output     string `json:"output,omitempty"`
	Error      string `json:"error,omitempty"`
	RetryAfter string `json:"retry_after,omitempty"`
	// Refused is true if no function has started, so another worker can get the firing without the loss of an attempt. A
	// batch has no such field.
	Refused bool `json:"refused,omitempty"`
}

// handle runs the job of a lease that was requested at the time sent, and reports its result. The end of working limits
// only the retries of the confirmation and of the report.
func (w *worker) handle(working context.Context, l *lease, sent time.Time) {
	l.TimeZone = cmp.Or(l.TimeZone, "UTC")
	l.timer = newLeaseTimer(l, w.ttl, sent, w.clock.now())
	ctx := context.WithoutCancel(working)
	held, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	jobCtx, cancelJob := context.WithCancelCause(held)
	defer cancelJob(nil)
	defer context.AfterFunc(w.drained, func() { cancelJob(ErrShutdown) })()
	own, running := claimSchedule(jobCtx, l)
	defer own.finish()
	if err := w.confirm(working, jobCtx, l, cancelJob); err != nil {
		w.log(slog.LevelWarn, "job not started", l, "error", err)
		w.giveBack(l)
		return
	}

	firstCheck := min(w.clock.until(l.timer.nextCheck()), suspensionCheck)
	stopHeartbeats := startAfter(held, firstCheck, func(ctx context.Context) {
		w.keep(ctx, l, cancelJob, lose)
	})
	stopWatching := startAfter(held, watchDelay, func(ctx context.Context) { w.watch(ctx, l, cancelJob, lose) })
	if running != nil {
		hung := running.waitForEnd(working, jobCtx)
		stopHeartbeats()
		stopWatching()
		w.passOn(working, l, hung)
		return
	}
	observed := &observedContext{Context: jobCtx}
	var checkpointsSent atomic.Uint32
	l.store = func(ctx context.Context, checkpoint json.RawMessage) error {
		err := w.storeCheckpoint(ctx, l, checkpoint, checkpointsSent.Add(1))
		if err != nil {
			observed.isObserved.Store(true)
		}
		return err
	}
	finishUpload := w.startUpload(ctx, l)
	isRefused := w.handlers.of(&l.Job) == nil || errors.Is(context.Cause(jobCtx), ErrShutdown)
	started := time.Now()
	err := call(observed, w.handler(&l.Job), &l.Job)
	own.release()
	took := time.Since(started)
	// What happens to the lease after this moment has not stopped the job.
	stopped := context.Cause(jobCtx)
	stopHeartbeats()
	stopWatching()
	w.logFailure(l, err, stopped != nil)
	// Most of the lease must be left for the report.
	uploadTime := min(w.clock.until(l.timer.end)/4, lastUploadTime)
	if lost := context.Cause(held); stopped != nil && lost != nil {
		stopped = lost
		// The report of a job that was stopped for its deadline still counts within its lease.
		if !errors.Is(lost, errCutoff) || uploadTime <= 0 {
			uploadTime, l.timer.end = lastUploadTime, w.clock.now()
		}
	}
	isInterrupted := errors.Is(stopped, ErrShutdown)
	// The cluster has not asked for an interruption, so that result counts like any other. A function that cannot have
	// noticed a stop has done all its work, so its success counts even without the lease.
	if isInterrupted || err == nil && !observed.isObserved.Load() {
		stopped = nil
	}
	report := newReport(&l.Job, err, stopped)
	if isInterrupted {
		// The error can be a result of the interruption, and a wait would start an at-most-once job again.
		report.RetryAfter = ""
	}
	report.Refused = isRefused && report.Outcome == "retry"
	finishUpload(uploadTime)
	if w.drained.Err() != nil {
		// A pending request for work could take the next attempt, which would be cancelled at once.
		<-w.polled
	}
	why := w.settle(working, l, report, stopped != nil)
	if why != nil && isRefused {
		w.session.forget(l.ID)
	}

	level, message, details := slog.LevelInfo, "job ended", []any{"outcome", report.Outcome, "took", took}
	if err = cmp.Or(err, stopped); err != nil {
		level, details = slog.LevelWarn, append(details, "error", err)
	}
	if why != nil {
		level, message, details = slog.LevelWarn, "the result does not count", append(details, "why", why)
	}
	w.log(level, message, l, details...)
}

// logFailure logs a panic or an unexpected error, before the report, which an outage can delay. An error is expected if
// it comes from [Permanent] or [RetryAfter], or if the job was asked to stop.
func (w *worker) logFailure(l *lease, err error, wasStopped bool) {
	if panicked, ok := err.(*panicError); ok {
		w.log(slog.LevelError, "job panicked", l, "error", err, "stack", panicked.stack)
	} else if err != nil && !wasStopped && !errors.As(err, new(*jobError)) {
		w.log(slog.LevelError, "job failed", l, "error", err)
	}
}

// log writes a message about an attempt.
func (w *worker) log(level slog.Level, message string, l *lease, details ...any) {
	if log, ctx := w.client.logger(), context.Background(); log.Enabled(ctx, level) {
		attempt := []any{"schedule", l.Schedule, "firing", l.Firing, "attempt", l.Attempt}
		log.Log(ctx, level, message, append(attempt, details...)...)
	}
}

// startAfter runs work in a goroutine after a delay, so that a short job needs none. The returned function prevents the
// work, or cancels its context and waits for it.
func startAfter(ctx context.Context, delay time.Duration, work func(context.Context)) (stop func()) {
	stopped, ended := make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(delay, func() {
		defer close(ended)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() {
			<-stopped
			cancel()
		}()
		work(ctx)
	})
	return func() {
		if !timer.Stop() {
			close(stopped)
			<-ended
		}
	}
}

// handler returns the function that runs a job.
func (w *worker) handler(job *Job) Handler {
	if handler := w.handlers.of(job); handler != nil {
		return handler
	}
	return func(context.Context, *Job) error {
		err := fmt.Errorf("worker %s has no function for %s (%s)", w.name, job.function(), job.Kind)
		// Another version of the application may have the function.
		return RetryAfter(err, otherVersionWait)
	}
}

// call runs a handler, unless the job was cancelled before. It converts a panic and [runtime.Goexit] into an error.
func call(ctx context.Context, handler Handler, job *Job) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	result := make(chan error, 1)
	go func() {
		err := errExited
		defer func() {
			if reason := recover(); reason != nil {
				panicked := newPanicError(reason)
				job.Logf("%s\n\n%s", panicked.message, panicked.stack)
				err = panicked
			}
			result <- err
		}()
		if err = handler(context.WithValue(ctx, jobKey{}, job), job); err != nil {
			// The methods of an error can panic too, such as those of a nil pointer. The report calls them without a guard.
			_, _ = err.Error(), errors.As(err, new(*jobError))
		}
	}()
	return <-result
}

// confirm sends heartbeats before the job starts, if one is due, until enough of the lease is left. This is usual after a
// long wait for work. It waits through an outage, unless working is done. After an error, the caller must give the lease
// back.
func (w *worker) confirm(working, jobCtx context.Context, l *lease, cancelJob context.CancelCauseFunc) error {
	if w.clock.now().Before(l.timer.nextHeartbeat) {
		return nil
	}
	// No job has to be stopped in time, so the limit can grow until it fits a slow cluster.
	limit := heartbeatLimit(l.timer.ttl)
	limit.longest = defaultTimeout
	for {
		until := w.clock.now().Add(max(tryTimeout, limit.current))
		if !l.MayOutlive {
			until = later(until, l.timer.end)
		}
		// With this preference, the node rejects a lease that has ended, even if its job may outlive it.
		stop, err := w.sendHeartbeat(jobCtx, l, earlier(until, l.timer.cutoff), limit, "starting")
		if stop {
			cancelJob(ErrCancelled)
		}
		now := w.clock.now()
		switch {
		case isLeaseLost(err):
			return err
		case jobCtx.Err() != nil:
			return context.Cause(jobCtx)
		case err == nil && now.Before(l.timer.latestStart):
			return nil
		case err == nil && l.timer.end.Equal(l.timer.deadline), !now.Before(l.timer.cutoff):
			return errNearDeadline
		case working.Err() != nil:
			return ErrShutdown
		}
	}
}

// keep extends the lease until ctx is done or the lease is lost.
func (w *worker) keep(ctx context.Context, l *lease, cancelJob, lose context.CancelCauseFunc) {
	for ctx.Err() == nil {
		w.clock.sleepUntil(ctx, l.timer.nextCheck())
		stop, err := w.heartbeat(ctx, l, l.timer.stopAt())
		switch {
		case ctx.Err() != nil:
		case err != nil:
			lose(err)
		case stop:
			cancelJob(ErrCancelled)
		}
	}
}

// watch stops the job as soon as a node knows that it must stop, without waiting for the next heartbeat.
func (w *worker) watch(ctx context.Context, l *lease, cancelJob, lose context.CancelCauseFunc) {
	for ; ctx.Err() == nil; sleep(ctx, watchDelay) {
		var answer struct{ Stop bool }
		err := w.client.send(ctx, request{
			method:     http.MethodGet,
			path:       "/v1/leases/" + l.ID + "?wait=" + pollWait.String(),
			tryTimeout: pollWait + tryTimeout,
		}, &answer)
		// After any other error, heartbeats stop the job.
		switch {
		case hasCode(err, "lease_lost"):
			lose(fmt.Errorf("%w: %w", ErrLeaseLost, err))
		case answer.Stop:
			cancelJob(ErrCancelled)
		case err == nil:
			continue
		}
		return
	}
}

// heartbeat extends the lease, and reports whether the job must stop. It repeats the request until a node answers, or
// until the given time of the [leaseClock].
func (w *worker) heartbeat(ctx context.Context, l *lease, until time.Time) (stop bool, err error) {
	return w.sendHeartbeat(ctx, l, until, heartbeatLimit(l.timer.ttl), "")
}

// sendHeartbeat is [worker.heartbeat] with a given limit for one node, and a header Prefer.
func (w *worker) sendHeartbeat(
	ctx context.Context, l *lease, until time.Time, limit *tryLimit, prefer string,
) (stop bool, err error) {
	ctx, cancel := w.clock.withDeadline(ctx, until)
	defer cancel()
	for {
		sent := w.clock.now()
		began := time.Now()
		var answer struct{ Stop bool }
		err := w.client.send(ctx, request{
			method:    http.MethodPost,
			path:      "/v1/leases/" + l.ID + "/heartbeat",
			body:      map[string]string{"ttl": durationText(l.timer.ttlAt(sent))},
			prefer:    prefer,
			limit:     limit,
			onFailure: w.onFailure,
		}, &answer)
		if err != nil && !isLeaseLost(err) {
			// The lease is valid until its end, and even a missing permission can be temporary.
			sleep(ctx, time.Second)
		}
		switch {
		case err == nil:
			l.timer.renew(sent, limit.triedAt.Sub(began))
			return answer.Stop, nil
		case isLeaseLost(err):
			return false, fmt.Errorf("%w: %w", ErrLeaseLost, err)
		case ctx.Err() != nil && until.Equal(l.timer.cutoff):
			return false, errCutoff
		case ctx.Err() != nil:
			return false, fmt.Errorf("%w: no heartbeat succeeded in time", ErrLeaseLost)
		}
	}
}

// newReport returns the report of a job that returned err. stopped is why it was asked to stop before that, or nil.
func newReport(job *Job, err, stopped error) settleRequest {
	report := settleRequest{Outcome: "retry"}
	var chosen *jobError
	switch {
	case isLeaseLost(stopped):
		// The cluster rejects the result. The report stores the output, and tells readers that it is complete.
		report.Outcome, err = "cancelled", cmp.Or(err, stopped)
	case errors.Is(stopped, ErrLeaseLost):
		// The attempt may not have ended in the cluster yet.
		report.Outcome, err = "timed_out", cmp.Or(err, stopped)
	case err == nil:
		report.Outcome = "succeeded"
	case stopped != nil:
		report.Outcome = "cancelled"
	case errors.As(err, &chosen):
		report.Outcome = chosen.outcome
		if chosen.outcome == "retry" {
			// Even a wait of zero asks for another attempt of a job that otherwise starts at most once.
			report.RetryAfter = cmp.Or(durationText(min(max(chosen.wait, 0), maxRetryWait)), "0s")
		}
	}
	report.Output, _ = job.output.report()
	if err != nil {
		report.Error = tail(strings.ToValidUTF8(err.Error(), "\uFFFD"), maxReport)
	}
	return report
}

// settle reports the result until a node answers, or working is done.
func (w *worker) settle(working context.Context, l *lease, report settleRequest, wasStopped bool) error {
	var limit *tryLimit
	for canShare := !wasStopped && !report.Refused; ; canShare = false {
		left := max(w.clock.until(l.timer.end), reportTime)
		if limit != nil {
			left = max(left, limit.current)
		}
		// A job that was asked to stop can still succeed, but only within its lease.
		if wasStopped && report.Outcome == "succeeded" {
			if left = w.clock.until(l.timer.end); left <= 0 {
				report.Outcome, left = "cancelled", reportTime
			}
		}
		until := time.Now().Add(left)
		if canShare {
			if isAnswered, err := w.settleTogether(working, l, report, until); isAnswered {
				return err
			}
		}
		limit = cmp.Or(limit, w.reportLimit(left))
		ctx, cancel := context.WithDeadline(context.WithoutCancel(working), until)
		err := w.sendReport(ctx, request{
			method:    http.MethodPost,
			path:      "/v1/leases/" + l.ID + "/settle",
			body:      report,
			key:       newKey(),
			limit:     limit,
			onFailure: w.onFailure,
		}, nil)
		isUnanswered := err != nil && ctx.Err() != nil
		cancel()
		if !isUnanswered || working.Err() != nil {
			return err
		}
	}
}

// sendReport sends a request with reports, and records how long it took if it succeeds.
func (w *worker) sendReport(ctx context.Context, r request, result any) error {
	began := time.Now()
	err := w.client.send(ctx, r, result)
	if err == nil {
		w.lastReport.Store(int64(time.Since(began)))
	}
	return err
}

// reportLimit returns the time limit for one node to respond to a report. At first it leaves time for other nodes, unless
// the last report has shown that commits are slow.
func (w *worker) reportLimit(total time.Duration) *tryLimit {
	usual := min(max(total/6, minTryTimeout), tryTimeout)
	slow := min(2*time.Duration(w.lastReport.Load()), defaultTimeout)
	return &tryLimit{current: max(usual, slow), longest: defaultTimeout}
}
