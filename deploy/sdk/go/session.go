package campanile

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// reconcileInterval is the time between two rounds of the reconciliation.
	reconcileInterval = 2 * time.Second
	// missingInterval replaces it while a lease is missing.
	missingInterval = time.Second
	// The time for which a missing lease may still be on its way grows from firstGrace to longestGrace.
	firstGrace   = time.Second
	longestGrace = time.Minute
	// maxReceived limits the leases that a session remembers. Only the list of a recorded session removes them.
	maxReceived = 100_000
)

// A session finds the leases that the cluster has granted to a worker, but that have not arrived. The worker compares
// the cluster's list with what it has received, as a kubelet lists its pods, and requeues the difference.
//
// A lease whose job has started, or may still start, is never requeued: under one mutex, a lease either enters received
// or is barred from every response that can still bring it. The zero value is ready to use.
type session struct {
	// isRecorded is true after a node has said that the cluster records sessions.
	isRecorded atomic.Bool

	mutex sync.Mutex
	id    string
	// received has the fencing token of each lease that has arrived. A lease stays after the end of its job, because the
	// cluster lists it until it has the report.
	received map[string]uint64
	// missingSince has the time at which each listed lease was first not in received.
	missingSince map[string]time.Time
	open         []*openRequest
	// extraGrace is added to firstGrace.
	extraGrace time.Duration
}

// An openRequest is a request that can take leases, with all its tries under one key.
type openRequest struct {
	sessionID string
	// requeued has the leases that must not start if the response brings them.
	requeued map[string]bool
}

// A leaseList has the leases of a session that have no report yet.
type leaseList struct {
	Leases []struct{ Lease string }
	// CompleteThrough is the highest fencing token that the node is sure to know. The node can lag behind the leader.
	CompleteThrough uint64 `json:"complete_through"`
}

// begin registers a request before its first try. The caller must pass it to [session.end].
func (s *session) begin() *openRequest {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.id == "" {
		s.restart()
	}
	r := &openRequest{sessionID: s.id}
	s.open = append(s.open, r)
	return r
}

// end closes a request, and returns the leases of its response that may start. Afterwards its key must not be used.
func (s *session) end(r *openRequest, leases []*lease) []*lease {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.open = slices.DeleteFunc(s.open, func(other *openRequest) bool { return other == r })
	arrived := len(leases)
	leases = slices.DeleteFunc(leases, func(l *lease) bool { return r.requeued[l.ID] })
	if len(leases) < arrived {
		// Otherwise no lease would ever start on a link that is slower than the grace period.
		s.extraGrace = min(2*(firstGrace+s.extraGrace), longestGrace) - firstGrace
	} else if slices.ContainsFunc(leases, func(l *lease) bool { return s.missingSince[l.ID].IsZero() }) {
		s.extraGrace = max((s.extraGrace-firstGrace)/2, 0)
	}
	for _, l := range leases {
		s.received[l.ID] = l.FencingToken
	}
	if len(s.received) > maxReceived {
		s.restart()
	}
	return leases
}

// restart takes a new id, under which the cluster lists none of the forgotten leases. The caller must hold the mutex.
func (s *session) restart() {
	s.id, s.received, s.missingSince = newKey(), map[string]uint64{}, nil
}

// noteSupport reads the header of a response to a request that can take leases.
func (s *session) noteSupport(header http.Header) {
	if header.Get("Campanile-Session") == "true" {
		s.isRecorded.Store(true)
	}
}

// forget makes a lease count as missing. Its job must never start.
func (s *session) forget(leaseID string) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	delete(s.received, leaseID)
}

// current returns the id, and how long a lease must be missing before it is requeued.
func (s *session) current() (id string, grace time.Duration) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.id, firstGrace + s.extraGrace
}

// compare takes the list that was requested for an id. It returns the leases to requeue, and whether any is missing.
func (s *session) compare(id string, list leaseList, now time.Time, grace time.Duration) (due []string, isMissing bool) {
	listed := make(map[string]bool, len(list.Leases))
	for _, item := range list.Leases {
		listed[item.Lease] = true
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if id != s.id {
		return nil, false
	}
	for leaseID, token := range s.received {
		if token <= list.CompleteThrough && !listed[leaseID] {
			delete(s.received, leaseID)
		}
	}
	missingSince := map[string]time.Time{}
	for leaseID := range listed {
		if _, isReceived := s.received[leaseID]; isReceived {
			continue
		}
		since, wasMissing := s.missingSince[leaseID]
		if !wasMissing {
			since = now
		}
		missingSince[leaseID] = since
		if now.Sub(since) >= grace {
			due = append(due, leaseID)
		}
	}
	s.missingSince = missingSince
	for _, r := range s.open {
		r.bar(due)
	}
	return due, len(missingSince) > 0
}

func (r *openRequest) bar(leaseIDs []string) {
	for _, leaseID := range leaseIDs {
		if r.requeued == nil {
			r.requeued = map[string]bool{}
		}
		r.requeued[leaseID] = true
	}
}

// keepReconciling requeues missing leases until ctx is done. Its errors neither stop the worker nor change its health.
func (w *worker) keepReconciling(ctx context.Context) {
	for pause := reconcileInterval; ; {
		sleep(ctx, pause)
		if ctx.Err() != nil {
			return
		}
		_, grace := w.session.current()
		pause = w.reconcile(ctx, grace)
	}
}

// reconcile requeues the leases that have been missing for the grace period, and returns the time until the next round.
// That round also repeats whatever has failed.
func (w *worker) reconcile(ctx context.Context, grace time.Duration) time.Duration {
	if !w.session.isRecorded.Load() {
		return reconcileInterval
	}
	id, _ := w.session.current()
	var list leaseList
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/sessions/" + id
	if err := w.client.send(ctx, backgroundRequest(http.MethodGet, path, nil), &list); err != nil {
		return reconcileInterval
	}
	due, isMissing := w.session.compare(id, list, time.Now(), grace)
	if !isMissing {
		return reconcileInterval
	}
	// Requests that are sent together share a commit.
	for len(due) > 0 {
		count := min(len(due), maxLeases)
		results := make(chan error)
		for _, leaseID := range due[:count] {
			go func() { results <- w.requeue(ctx, leaseID) }()
		}
		for range count {
			<-results
		}
		due = due[count:]
	}
	return missingInterval
}

// giveBack returns a lease whose job will never start. If the request fails, the reconciliation repeats it.
func (w *worker) giveBack(l *lease) {
	w.session.forget(l.ID)
	ctx, cancel := context.WithTimeout(w.drained, signOffTime)
	defer cancel()
	_ = w.requeue(ctx, l.ID)
}

// requeue tells the cluster that the job of a lease has not started. A lease that has ended is no error.
func (w *worker) requeue(ctx context.Context, leaseID string) error {
	r := backgroundRequest(http.MethodPost, "/v1/leases/"+leaseID+"/requeue", encodedJSON("{}"))
	err := w.client.send(ctx, r, nil)
	if err == nil {
		w.client.logger().Warn("requeued a lease whose job has not started", "queue", w.queue, "lease", leaseID)
	}
	if isLeaseLost(err) {
		return nil
	}
	return err
}

// backgroundRequest returns a request that tries each endpoint once.
func backgroundRequest(method, path string, body any) request {
	return request{method: method, path: path, body: body, tryTimeout: tryTimeout, until: time.Now(), isBackground: true}
}
