package campanile

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

const (
	// maxLeases is the maximum number of leases in one response.
	maxLeases = 100
	// pollWait is how long a node waits for work or for a cancellation before it answers.
	pollWait = 20 * time.Second
	// idleWait is the minimum time between two requests without a result. A node answers at once for a paused queue.
	idleWait = time.Second
	// stopGrace is how long a pending request can bring leases after the worker was stopped. Leases that the cluster
	// grants at this moment would otherwise block their firings until they expire.
	stopGrace = 500 * time.Millisecond
	// signOffTime limits the request that removes a worker from the list of the cluster.
	signOffTime = 2 * time.Second
)

// A worker runs the jobs of one queue.
type worker struct {
	client      *Client
	queue       string
	namespaces  []string
	name        string
	concurrency int
	ttl         time.Duration
	handlers    map[string]Handler
}

// run leases and runs jobs until ctx is done, and then waits for the running ones. It returns errors that a retry
// cannot fix, such as a missing permission.
func (w *worker) run(ctx context.Context) error {
	running, ended := 0, make(chan struct{}, w.concurrency)
	defer func() {
		for ; running > 0; running-- {
			<-ended
		}
		w.signOff(context.WithoutCancel(ctx))
	}()
	for ctx.Err() == nil {
		if running >= w.concurrency || len(ended) > 0 {
			select {
			case <-ended:
				running--
			case <-ctx.Done():
			}
			continue
		}
		leases, sent, err := w.poll(ctx, w.concurrency-running)
		if err != nil {
			return err
		}
		for _, l := range leases {
			running++
			go func() {
				defer func() { ended <- struct{}{} }()
				w.handle(ctx, l, sent)
			}()
		}
		if len(leases) == 0 {
			sleep(ctx, time.Until(sent.Add(idleWait)))
		}
	}
	return nil
}

// signOff removes the worker from the list of the cluster.
func (w *worker) signOff(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, signOffTime)
	defer cancel()
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/workers/" + url.PathEscape(w.name)
	// An old node does not have this route. A worker that does not sign off leaves the list later.
	_ = w.client.Do(ctx, http.MethodDelete, path, nil, nil)
}

// poll requests at most free leases until a node responds or ctx is done. The leases are as old as the returned time.
func (w *worker) poll(ctx context.Context, free int) ([]*lease, time.Time, error) {
	ctx, cancel := withGrace(ctx, stopGrace)
	defer cancel()
	wait := min(pollWait, w.ttl/3)
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/lease"
	if len(w.namespaces) > 0 {
		path += "?" + url.Values{"namespace": w.namespaces}.Encode()
	}
	for {
		sent := time.Now()
		// A node whose response was lost returns the same leases for the same key. After a third of the ttl they would
		// be too old, so the next request has another key.
		r := request{
			method: http.MethodPost,
			path:   path,
			body: map[string]any{
				"worker": w.name,
				"max":    min(free, maxLeases),
				"ttl":    durationText(w.ttl),
				"wait":   durationText(wait),
			},
			key:        newKey(),
			tryTimeout: wait + tryTimeout,
			until:      sent.Add(w.ttl / 3),
		}
		var leases []*lease
		err := w.client.send(ctx, r, &leases)
		switch {
		case err == nil:
			return leases, sent, nil
		case ctx.Err() != nil:
			return nil, sent, nil
		case !isTemporary(err):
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
