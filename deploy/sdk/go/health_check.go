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
// Another address of the same name counts as another node.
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
	route         atomic.Pointer[route]
}

// leave moves to the next address of the name, unless another request has already left the route that has failed.
func (s *endpointState) leave(failed *route) {
	if others := failed.alternatives(); len(others) > 0 {
		s.replace(failed, others[0])
	}
}

func (s *endpointState) replace(failed, other *route) {
	if s.route.CompareAndSwap(failed, other) {
		failed.http.CloseIdleConnections()
	}
}

// An alternative is a node that can replace the one that is checked.
type alternative struct {
	// index is that of its endpoint.
	index int
	via   *route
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

// whileHealthy returns a context that ends with an [*unhealthyError] if the node of a route fails a check.
func (c *Client) whileHealthy(ctx context.Context, index int, via *route) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	since := time.Now()
	timer := time.AfterFunc(checkInterval, func() {
		for ; ctx.Err() == nil; sleep(ctx, time.Until(since.Add(checkInterval))) {
			last := <-via.lastCheck
			if !last.ended.After(since) {
				last.failure = c.check(index, via)
				last.ended = time.Now()
			}
			via.lastCheck <- last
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

// check fails if another node is ready and this one is not.
func (c *Client) check(index int, via *route) *unhealthyError {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	own, hasPassed := make(chan struct{}), false
	go func() {
		defer close(own)
		if hasPassed = c.isReady(ctx, index, via); hasPassed {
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
	others := c.alternatives(index, via)
	defer func() {
		for _, other := range others {
			if other.via != c.states[other.index].route.Load() {
				other.via.http.CloseIdleConnections()
			}
		}
	}()
	other := c.firstReady(ctx, others, own)
	if other == nil || passes(checkMargin) {
		return nil
	}
	if other.index == index && other.via != via {
		c.states[index].replace(via, other.via)
	}
	return &unhealthyError{c.endpoints[index], other.index}
}

// alternatives returns the other endpoints, and the other addresses of this one.
func (c *Client) alternatives(index int, own *route) (others []alternative) {
	for other, state := range c.states {
		if other != index {
			others = append(others, alternative{other, state.route.Load()})
		}
	}
	for _, via := range own.alternatives() {
		others = append(others, alternative{index, via})
	}
	if len(others) == 0 {
		// A single address can be a load balancer, so it is its own alternative.
		return []alternative{{index, own}}
	}
	return others
}

// firstReady returns nil if no alternative becomes ready.
func (c *Client) firstReady(ctx context.Context, others []alternative, own <-chan struct{}) *alternative {
	results := make(chan *alternative, len(others))
	for _, other := range others {
		go func() {
			if c.becomesReady(ctx, other, own) {
				results <- &other
			} else {
				results <- nil
			}
		}()
	}
	for range others {
		if other := <-results; other != nil {
			return other
		}
	}
	return nil
}

// becomesReady asks another node again until the probe of the own one ends, because it may be electing the successor.
func (c *Client) becomesReady(ctx context.Context, other alternative, own <-chan struct{}) bool {
	for !c.isReady(ctx, other.index, other.via) {
		select {
		case <-own:
			return false
		case <-time.After(checkMargin):
		}
	}
	return true
}

func (c *Client) isReady(ctx context.Context, index int, via *route) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.endpoints[index]+"/readyz?for=clients", nil)
	if err != nil {
		return false
	}
	request.Header.Set("User-Agent", userAgent)
	response, err := via.http.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponse))
	return string(body) == readyText
}
