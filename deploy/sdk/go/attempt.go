package campanile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"time"
)

const (
	// reportTime is the minimum time for one request that reports a result. A worker that stops sends no further one.
	reportTime = 10 * time.Second
	// watchDelay is the time before each request that waits for a cancellation. A shorter job sends none.
	watchDelay = 500 * time.Millisecond
	// otherVersionWait is the wait before the next attempt of a job that this process does not declare.
	otherVersionWait = 30 * time.Second
)

// A lease is the right to run one attempt of a firing, and the job.
type lease struct {
	Job
	ID        string    `json:"lease"`
	StartedAt time.Time `json:"started_at"`
	// MayOutlive is true if the job continues while no node extends the lease.
	MayOutlive bool `json:"may_outlive_lease"`

	timer leaseTimer
}

type settleRequest struct {
	Outcome    string `json:"outcome"`
	Output     string `json:"output,omitempty"`
	Error      string `json:"error,omitempty"`
	RetryAfter string `json:"retry_after,omitempty"`
}

// handle runs the job of a lease that was requested at the time sent, and reports its result. The end of working limits
// only the retries of the report.
func (w *worker) handle(working context.Context, l *lease, sent time.Time) {
	log := w.client.logger().With("schedule", l.Schedule, "firing", l.Firing, "attempt", l.Attempt)
	l.timer = newLeaseTimer(l, w.ttl, sent, time.Now())
	ctx := context.WithoutCancel(working)
	held, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	jobCtx, cancelJob := context.WithCancelCause(held)
	defer cancelJob(nil)
	if err := w.confirm(ctx, l, cancelJob); err != nil && (!l.MayOutlive || isLeaseLost(err)) {
		log.Warn("job not started", "error", err)
		return
	}

	heartbeats, stopHeartbeats := context.WithCancel(held)
	defer stopHeartbeats()
	kept := make(chan struct{})
	go func() {
		defer close(kept)
		w.keep(heartbeats, l, cancelJob, lose)
	}()
	go w.watch(heartbeats, l, cancelJob, lose)

	finishUpload := w.startUpload(ctx, l)
	started := time.Now()
	err := call(jobCtx, w.handler(&l.Job), &l.Job)
	// What happens to the lease after this moment has not stopped the job.
	stopped := context.Cause(jobCtx)
	stopHeartbeats()
	<-kept
	// Most of the lease must be left for the report.
	uploadTime := min(time.Until(l.timer.end)/4, lastUploadTime)
	if lost := context.Cause(held); stopped != nil && lost != nil {
		stopped, uploadTime, l.timer.end = lost, lastUploadTime, time.Now()
	}
	report := newReport(&l.Job, err, stopped)
	log = log.With("outcome", report.Outcome, "took", time.Since(started))
	if err = cmp.Or(err, stopped); err != nil {
		log = log.With("error", err)
	}
	finishUpload(uploadTime)
	why := w.settle(working, l, report, stopped != nil)
	switch {
	case why != nil:
		log.Warn("the result does not count", "why", why)
	case err != nil:
		log.Warn("job ended")
	default:
		log.Info("job ended")
	}
}

// handler returns the function that runs a job.
func (w *worker) handler(job *Job) Handler {
	if handler := w.handlers[job.Schedule]; handler != nil && job.Kind != "notification" {
		return handler
	}
	return func(context.Context, *Job) error {
		err := fmt.Errorf("worker %s has no function for %s (%s)", w.name, job.Schedule, job.Kind)
		// Another version of the application may have the function.
		return RetryAfter(err, otherVersionWait)
	}
}

// call runs a handler, unless the job was cancelled before. It converts a panic into an error.
func call(ctx context.Context, handler Handler, job *Job) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			job.Logf("panic: %v\n\n%s", reason, debug.Stack())
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return handler(ctx, job)
}

// confirm sends a heartbeat before the job starts, if one is due. This is usual after a long wait for work.
func (w *worker) confirm(ctx context.Context, l *lease, cancelJob context.CancelCauseFunc) error {
	if time.Now().Before(l.timer.nextHeartbeat) {
		return nil
	}
	stop, err := w.heartbeat(ctx, l, time.Now().Add(tryTimeout))
	if stop {
		cancelJob(ErrCancelled)
	}
	return err
}

// keep extends the lease until ctx is done or the lease is lost.
func (w *worker) keep(ctx context.Context, l *lease, cancelJob, lose context.CancelCauseFunc) {
	for ctx.Err() == nil {
		// If the job must stop before the next heartbeat is due, its deadline is reached.
		sleep(ctx, time.Until(earlier(l.timer.nextHeartbeat, l.timer.stopAt())))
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
	for sleep(ctx, watchDelay); ctx.Err() == nil; sleep(ctx, watchDelay) {
		var answer struct{ Stop bool }
		err := w.client.send(ctx, request{
			method:     http.MethodGet,
			path:       "/v1/leases/" + l.ID + "?wait=" + pollWait.String(),
			tryTimeout: pollWait + tryTimeout,
		}, &answer)
		// An old node does not have this route, and answers not_found. Heartbeats then stop the job.
		var rejected *Error
		switch {
		case errors.As(err, &rejected) && rejected.Code == "lease_lost":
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
// until the given time.
func (w *worker) heartbeat(ctx context.Context, l *lease, until time.Time) (stop bool, err error) {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for {
		sent := time.Now()
		end, timeout := l.timer.end, shareOf(w.ttl)
		if !sent.Before(end) {
			end, timeout = sent.Add(tryTimeout), min(timeout, longestWait)
		}
		tries, cancelTries := context.WithDeadline(ctx, end)
		var answer struct{ Stop bool }
		err := w.client.send(tries, request{
			method:     http.MethodPost,
			path:       "/v1/leases/" + l.ID + "/heartbeat",
			body:       map[string]string{"ttl": durationText(w.ttl)},
			tryTimeout: timeout,
		}, &answer)
		if err != nil && !isLeaseLost(err) {
			// The lease is valid until its end, and even a missing permission can be temporary.
			sleep(tries, time.Second)
		}
		cancelTries()
		switch {
		case err == nil:
			l.timer.renew(sent)
			return answer.Stop, nil
		case isLeaseLost(err):
			return false, fmt.Errorf("%w: %w", ErrLeaseLost, err)
		case ctx.Err() != nil && until.Equal(l.timer.deadline):
			return false, fmt.Errorf("%w: the deadline has passed", ErrLeaseLost)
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
		report.Outcome, report.RetryAfter = chosen.outcome, durationText(max(chosen.wait, 0))
	}
	report.Output, _ = job.output.report()
	if err != nil {
		report.Error = tail(err.Error(), maxReport)
	}
	return report
}

// settle reports the result until a node answers, or working is done.
func (w *worker) settle(working context.Context, l *lease, report settleRequest, wasStopped bool) error {
	for {
		left := max(time.Until(l.timer.end), reportTime)
		// A job that was asked to stop can still succeed, but only within its lease.
		if wasStopped && report.Outcome == "succeeded" {
			if left = time.Until(l.timer.end); left <= 0 {
				report.Outcome, left = "cancelled", reportTime
			}
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(working), left)
		err := w.client.send(ctx, request{
			method:     http.MethodPost,
			path:       "/v1/leases/" + l.ID + "/settle",
			body:       report,
			key:        newKey(),
			tryTimeout: shareOf(left),
		}, nil)
		isUnanswered := err != nil && ctx.Err() != nil
		cancel()
		if !isUnanswered || working.Err() != nil {
			return err
		}
	}
}

// shareOf returns the time limit of one try of a request that must succeed in time. It leaves time for other nodes.
func shareOf(total time.Duration) time.Duration {
	return min(max(total/6, 500*time.Millisecond), tryTimeout)
}
