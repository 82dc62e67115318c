package campanile

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// A timeout cannot tell a dead node from a long poll or a slow cluster. So a client that waits checks the readiness of
// its node every second, and leaves it only if another node passes the same check sooner. All SDKs follow this rule.
const (
	// checkInterval is the time between two checks, and before the first one.
	checkInterval = time.Second
	// checkHeadStart is how long the node can take before the others are asked.
	checkHeadStart = 500 * time.Millisecond
	// checkMargin is how long it can take after another has responded. Nodes that have stalled together resume in any
	// order.
	checkMargin = 250 * time.Millisecond
	// checkTimeout limits a whole check.
	checkTimeout = checkHeadStart + 3*time.Second
	// readyText is the response of a node that is ready.
	readyText = "ok\n"
)

// An endpointState is what a client has learned about an endpoint.
type endpointState struct {
	// hasIdentified is true after a response with the header that all responses of a running node have.
	hasIdentified atomic.Bool
	// lastCheck holds one value. A request takes it out while it checks for all that wait.
	lastCheck chan healthCheck
}

type healthCheck struct {
	ended   time.Time
	failure *unhealthyError
}

// An unhealthyError ends a try whose endpoint has failed a check.
type unhealthyError struct {
	endpoint string
	// replacement is the index of an endpoint that is ready.
	replacement int
}

func (e *unhealthyError) Error() string { return e.endpoint + " failed a health check" }

// whileHealthy returns a context that ends with an [*unhealthyError] if the endpoint fails a check.
func (c *Client) whileHealthy(ctx context.Context, index int) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	since := time.Now()
	timer := time.AfterFunc(checkInterval, func() {
		for ; ctx.Err() == nil; sleep(ctx, time.Until(since.Add(checkInterval))) {
			last := <-c.states[index].lastCheck
			if !last.ended.After(since) {
				last.failure = c.check(index)
				last.ended = time.Now()
			}
			c.states[index].lastCheck <- last
			if since = last.ended; last.failure != nil {
				cancel(last.failure)
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// check fails if another endpoint is ready and this one is not.
func (c *Client) check(index int) *unhealthyError {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	own, hasPassed := make(chan struct{}), false
	go func() {
		defer close(own)
		if hasPassed = c.isReady(ctx, index); hasPassed {
			cancel()
		}
	}()
	passes := func(within time.Duration) bool {
		select {
		case <-own:
			return hasPassed
		case <-time.After(within):
			return false
		}
	}
	if passes(checkHeadStart) {
		return nil
	}
	if other, found := c.firstReadyBesides(ctx, index, own); found && !passes(checkMargin) {
		return &unhealthyError{c.endpoints[index], other}
	}
	return nil
}

func (c *Client) firstReadyBesides(ctx context.Context, index int, own <-chan struct{}) (other int, found bool) {
	results := make(chan int, len(c.endpoints))
	for other := range c.endpoints {
		go func() {
			// A single endpoint can be a load balancer, so it is its own alternative.
			if (other != index || len(c.endpoints) == 1) && c.becomesReady(ctx, other, own) {
				results <- other
			} else {
				results <- -1
			}
		}()
	}
	for range c.endpoints {
		if other = <-results; other >= 0 {
			return other, true
		}
	}
	return 0, false
}

// becomesReady asks another node again until the probe of the own one ends, because it may be electing the successor.
func (c *Client) becomesReady(ctx context.Context, index int, own <-chan struct{}) bool {
	for !c.isReady(ctx, index) {
		select {
		case <-own:
			return false
		case <-time.After(checkMargin):
		}
	}
	return true
}

func (c *Client) isReady(ctx context.Context, index int) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.endpoints[index]+"/readyz?for=clients", nil)
	if err != nil {
		return false
	}
	request.Header.Set("User-Agent", userAgent)
	response, err := c.http.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	return string(body) == readyText
}
