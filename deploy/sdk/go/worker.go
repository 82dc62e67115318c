package campanile

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxLeases is the maximum number of leases in one response.
	maxLeases = 100
	// maxNamesInPath is the maximum number of functions that the path of a request can name. More are in the body.
	maxNamesInPath = 100
	// pollWait is how long a node waits for work or for a cancellation before it answers.
	pollWait = 20 * time.Second
	// idleWait is the minimum time between two requests without a result. A node answers at once for a paused queue.
	idleWait = time.Second
	// stopGrace is how long a pending request can bring leases after the worker was stopped. Leases that the cluster
	// grants at this moment would otherwise block their firings until they expire.
	stopGrace = 500 * time.Millisecond
	// signOffTime limits the request that removes a worker from the list of the cluster.
	signOffTime = 2 * time.Second
	// lastReportTime is how long a worker waits for the jobs that it has cancelled at the end of the drain.
	lastReportTime = 2 * time.Second
	// fallbackTime is how long a worker does without a feature that a node has rejected.
	fallbackTime = 10 * time.Second
)

// A worker runs the jobs of one queue.
type worker struct {
	client      *Client
	queue       string
	namespaces  *servedNamespaces
	name        string
	concurrency int
	ttl         time.Duration
	handlers    handlers
	// handlerNames selects the firings that the worker asks for. If it is empty, the worker takes all.
	handlerNames []string
	// drained ends when running jobs must stop for the shutdown.
	drained context.Context
	// polled is closed when the last request for work has ended.
	polled chan struct{}
	health *health
	// onFailure is called each time that no node has answered.
	onFailure func(error)

	// free counts the room for further jobs. A request for leases takes its room before it is sent.
	free                         slots
	jobs                         sync.WaitGroup
	reports                      reportQueue
	withoutNames, withoutBatches fallback
}

// A fallback remembers that a node does not support a feature. It expires, because nodes are upgraded.
type fallback struct{ until atomic.Pointer[time.Time] }

func (f *fallback) start() {
	until := time.Now().Add(fallbackTime)
	f.until.Store(&until)
}

func (f *fallback) isActive() bool {
	until := f.until.Load()
	return until != nil && time.Now().Before(*until)
}

// slots has one element for each job that could start.
type slots chan struct{}

// take removes at most this many slots without waiting, and returns their number.
func (s slots) take(most int) int {
	for taken := range most {
		select {
		case <-s:
		default:
			return taken
		}
	}
	return most
}

func (s slots) release(count int) {
	for range count {
		s <- struct{}{}
	}
}

// run leases and runs jobs until ctx is done. It returns errors that a retry cannot fix, such as a missing permission.
func (w *worker) run(ctx context.Context) error {
	defer close(w.polled)
	w.free = make(slots, w.concurrency)
	w.free.release(w.concurrency)
	// The first request does not wait for work, because its response makes the application ready.
	for wait := time.Duration(0); ctx.Err() == nil; wait = min(pollWait, w.ttl/3) {
		select {
		case <-w.free:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
		room := 1 + w.free.take(maxLeases-1)
		leases, sent, err := w.poll(ctx, room, wait)
		if err != nil {
			return err
		}
		w.start(ctx, leases, sent, room)
		if len(leases) == 0 && wait > 0 {
			sleep(ctx, time.Until(sent.Add(idleWait)))
		}
	}
	return nil
}

// start runs the leases of a request that was sent with this much room, and releases the rest of the room.
func (w *worker) start(working context.Context, leases []*lease, sent time.Time, room int) {
	w.jobs.Add(len(leases))
	w.health.running.Add(int64(len(leases)))
	for _, l := range leases {
		go func() {
			defer w.jobs.Done()
			defer w.health.running.Add(-1)
			w.handle(working, l, sent)
			if !l.hasPassedSlot {
				w.free.release(1)
			}
		}()
	}
	w.free.release(room - len(leases))
}

// finish waits for the running jobs, until shortly after the end of the drain.
func (w *worker) finish() {
	ctx, ended := withGrace(w.drained, lastReportTime)
	go func() {
		w.jobs.Wait()
		ended()
	}()
	<-ctx.Done()
}

// signOff removes the worker from the list of the cluster.
func (w *worker) signOff() {
	ctx, cancel := context.WithTimeout(context.Background(), signOffTime)
	defer cancel()
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/workers/" + url.PathEscape(w.name)
	// An old node does not have this route. A worker that does not sign off leaves the list later.
	_ = w.client.Do(ctx, http.MethodDelete, path, nil, nil)
}

// A leaseRequest asks for firings.
type leaseRequest struct {
	Worker string `json:"worker"`
	Max    int    `json:"max"`
	TTL    string `json:"ttl"`
	Wait   string `json:"wait,omitempty"`
	// Handlers is set only in a request of its own.
	Handlers []string `json:"handlers,omitempty"`
}

// names returns the functions that a request for leases names.
func (w *worker) names() (inPath, inBody []string) {
	switch {
	case w.withoutNames.isActive():
		return nil, nil
	case len(w.handlerNames) > maxNamesInPath:
		return nil, w.handlerNames
	}
	return w.handlerNames, nil
}

// path returns the path of an action on the queue, with the namespaces and the given handlers.
func (w *worker) path(action string, handlers []string) string {
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/" + action
	if query := (url.Values{"namespace": w.namespaces.names(), "handler": handlers}).Encode(); query != "" {
		path += "?" + query
	}
	return path
}

// poll requests at most room leases until a node responds or ctx is done. The leases are as old as the returned time.
func (w *worker) poll(ctx context.Context, room int, wait time.Duration) ([]*lease, time.Time, error) {
	ctx, cancel := withGrace(ctx, stopGrace)
	defer cancel()
	for {
		sent := time.Now()
		inPath, inBody := w.names()
		// A node whose response was lost returns the same leases for the same key. After a third of the ttl they would
		// be too old, so the next request has another key.
		r := request{
			method:     http.MethodPost,
			path:       w.path("lease", inPath),
			body:       leaseRequest{Worker: w.name, Max: room, TTL: durationText(w.ttl), Wait: durationText(wait), Handlers: inBody},
			key:        newKey(),
			tryTimeout: wait + tryTimeout,
			until:      sent.Add(w.ttl / 3),
			onFailure:  w.onFailure,
		}
		var leases []*lease
		err := w.client.send(ctx, r, &leases)
		switch {
		case err == nil:
			w.health.answered()
			return leases, sent, nil
		case ctx.Err() != nil:
			return nil, sent, nil
		case len(inPath)+len(inBody) > 0 && isUnsupported(err), len(inBody) > 0 && isInvalid(err):
			w.withoutNames.start()
		case !w.namespaces.fallBack(err) && !isTemporary(err):
			return nil, sent, err
		}
	}
}

// withGrace returns a context that ends this long after its parent.
func withGrace(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		sleep(ctx, grace)
		cancel()
	})
	return ctx, func() {
		stop()
		cancel()
	}
}
