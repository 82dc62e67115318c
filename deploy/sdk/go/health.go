package campanile

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// unreachableAfter is how long requests must fail before the health shows it. An election is shorter.
	unreachableAfter = 2 * time.Second
	// probeInterval is the time between two checks whether the cluster is back.
	probeInterval = 500 * time.Millisecond
)

// A State says whether an application takes jobs.
type State string

const (
	// Starting lasts until a node has answered the first request for jobs.
	Starting State = "starting"
	// Ready takes jobs.
	Ready State = "ready"
	// Unreachable means that no node has answered for 2 seconds, or accepted the token with [App.WaitForToken]. The
	// application retries.
	Unreachable State = "unreachable"
	// Stopping takes no new jobs, and waits for the running ones.
	Stopping State = "stopping"
	// Stopped means that [App.Run] or [App.Work] has returned.
	Stopped State = "stopped"
)

// Health is the condition of an application at one moment.
type Health struct {
	// State says whether the application takes jobs.
	State State
	// OK is true in the state [Ready].
	OK bool
	// Running is the number of jobs that run or report their result.
	Running int
	// LastError is the last failure to reach the cluster, or the error that stopped the application. It stays after a
	// recovery. Errors of jobs do not count.
	LastError error
}

// Health returns the condition of the application, for example for a readiness probe. It sends no request.
func (a *App) Health() Health {
	h := &a.health
	h.mutex.Lock()
	defer h.mutex.Unlock()
	state := Ready
	switch {
	case len(h.runs) == 0 && h.hasRun:
		state = Stopped
	case slices.ContainsFunc(h.runs, func(run context.Context) bool { return run.Err() != nil }):
		state = Stopping
	case !h.hasAnswer:
		state = Starting
	case !h.failingSince.IsZero() && time.Since(h.failingSince) >= unreachableAfter:
		state = Unreachable
	}
	return Health{State: state, OK: state == Ready, Running: int(h.running.Load()), LastError: h.lastError}
}

type health struct {
	running atomic.Int64

	mutex sync.Mutex
	// runs has the context of each call of Run or Work that has not returned.
	runs              []context.Context
	hasRun, hasAnswer bool
	// failingSince is zero while nodes answer.
	failingSince time.Time
	lastError    error
}

// begin adds a run that stops when ctx is done. The returned function removes it.
func (h *health) begin(ctx context.Context, client *Client) (end func(error)) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.hasAnswer = h.hasAnswer && len(h.runs) > 0
	h.runs, h.hasRun = append(h.runs, ctx), true
	go h.probe(ctx, client)
	return func(err error) {
		if err != nil {
			h.record(err)
		}
		h.mutex.Lock()
		defer h.mutex.Unlock()
		h.runs = slices.DeleteFunc(h.runs, func(run context.Context) bool { return run == ctx })
	}
}

// probe notices the end of an outage. A request for jobs can take 20 seconds to show it.
func (h *health) probe(ctx context.Context, client *Client) {
	for ; ctx.Err() == nil; sleep(ctx, probeInterval) {
		h.mutex.Lock()
		isFailing := h.hasAnswer && !h.failingSince.IsZero()
		h.mutex.Unlock()
		r := request{method: http.MethodGet, path: "/readyz?for=clients", tryTimeout: time.Second, until: time.Now()}
		// This route needs no token, so its response says nothing about a rejected one.
		if isFailing && !client.isTokenRejected.Load() && client.send(ctx, r, nil) == nil {
			h.answered()
		}
	}
}

// hasStarted reports whether a node has answered a request for jobs.
func (h *health) hasStarted() bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.hasAnswer
}

func (h *health) answered() {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.hasAnswer, h.failingSince = true, time.Time{}
}

// failed records that no node has answered a request.
func (h *health) failed(err error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.lastError = err; h.failingSince.IsZero() {
		h.failingSince = time.Now()
	}
}

func (h *health) record(err error) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.lastError = err
}
