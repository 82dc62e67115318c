package campanile

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxLeases is the maximum number of leases in one response.
	maxLeases = 100
	// maxPolls is the maximum number of requests that wait for work on one queue.
	maxPolls = 10
	// maxNamesInPath is the maximum number of functions that the path of a request can name. More are in the body.
	maxNamesInPath = 100
	// maxNameBytesInPath limits the length of those names. By default, nginx accepts a request line of 8 KiB, which also
	// has the queue and the namespaces.
	maxNameBytesInPath = 6_000
	// pollWait is how long a node waits for work or for a cancellation before it answers.
	pollWait = 20 * time.Second
	// idleWait is the minimum time between two requests without a result. A node answers at once for a paused queue.
	idleWait = time.Second
	// stopGrace is how long a pending request can bring leases after the worker was stopped. Leases that the cluster
	// grants at this moment would otherwise block their firings until they expire.
	stopGrace = 500 * time.Millisecond
	// signOffTime limits each of the last requests of a worker that stops.
	signOffTime = 2 * time.Second
	// lastReportTime is how long a worker waits for the jobs that it has cancelled at the end of the drain.
	lastReportTime = 2 * time.Second
	// fallbackTime is how long a worker avoids a body that was too large for a proxy.
	fallbackTime = 10 * time.Second
	// askAgain is the preference with which a worker offers to repeat a request that has waited, and so to show that it is
	// alive before it gets a lease.
	askAgain = "ask-again"
)

// processID tells this process from another one that uses the same name.
var processID = sync.OnceValue(newKey)

// A worker runs the jobs of one queue.
type worker struct {
	client      *Client
	queue       string
	namespaces  *servedNamespaces
	name        string
	concurrency int
	// ttl is a duration or [AutoTTL].
	ttl      time.Duration
	handlers handlers
	// handlerNames selects the firings that the worker asks for. If it is empty, the worker takes all.
	handlerNames []string
	// drained ends when running jobs must stop for the shutdown.
	drained context.Context
	// polled is closed when the last request for work has ended.
	polled chan struct{}
	health *health
	// onFailure is called each time that no node has answered.
	onFailure func(error)

	slots   slots
	jobs    sync.WaitGroup
	reports reportQueue
	clock   leaseClock
	session session
	// lastReport is the duration of the last successful request with reports, from its first try.
	lastReport atomic.Int64
	// After a proxy has refused a body with names, withoutBody is active if the path can hold them, or else withoutNames.
	withoutBody, withoutNames fallback
	// isPathRefused is true after a proxy has refused the length of a path with names.
	isPathRefused atomic.Bool
	// sharesName is true while the nodes say that another process uses the same name.
	sharesName atomic.Bool
}

// A fallback remembers that a proxy has refused a request. It expires, because the limit of the proxy can be raised.
type fallback struct{ until atomic.Pointer[time.Time] }

func (f *fallback) start() {
	until := time.Now().Add(fallbackTime)
	f.until.Store(&until)
}

func (f *fallback) isActive() bool {
	until := f.until.Load()
	return until != nil && time.Now().Before(*until)
}

// slots counts the jobs that could start. A request for leases reserves its slots before it is sent, so the worker
// never has a lease that it cannot start.
type slots struct {
	mutex sync.Mutex
	free  int
	// polls is the number of requests that wait for work.
	polls int
	// changed wakes [slots.beginPoll].
	changed chan struct{}
}

// take reserves at most this many slots without waiting, and returns their number.
func (s *slots) take(most int) int {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	taken := min(s.free, most)
	s.free -= taken
	return taken
}

func (s *slots) release(count int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.free += count
	s.wake()
}

// beginPoll waits until another request should wait for work, and reserves its slots. It returns 0 when ctx is done.
func (s *slots) beginPoll(ctx context.Context) (count int) {
	for count == 0 && ctx.Err() == nil {
		select {
		case <-s.changed:
		case <-ctx.Done():
		}
		s.mutex.Lock()
		if s.needsPoll() && ctx.Err() == nil {
			count = min(s.free, maxLeases)
			s.free, s.polls = s.free-count, s.polls+1
			s.wake()
		}
		s.mutex.Unlock()
	}
	return count
}

func (s *slots) endPoll() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.polls--
	s.wake()
}

// needsPoll reports whether another request should wait for work. One waits whenever a slot is free. Each further 100
// free slots get their own, because firings that are due together would otherwise need one commit for each 100.
func (s *slots) needsPoll() bool {
	return s.polls == 0 && s.free > 0 || s.polls < maxPolls && s.free >= maxLeases
}

func (s *slots) wake() {
	if s.needsPoll() {
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
}

// run leases and runs jobs until ctx is done. It returns errors that a retry cannot fix, such as a missing permission.
func (w *worker) run(ctx context.Context) error {
	defer close(w.polled)
	w.slots.changed = make(chan struct{}, 1)
	w.slots.release(w.concurrency)
	polling, stopPolling := context.WithCancel(ctx)
	defer stopPolling()
	var polls sync.WaitGroup
	var failure error
	var firstFailure sync.Once
	// The first request does not wait for work, because its response makes the application ready.
	for wait := time.Duration(0); ; wait = w.wait() {
		reserved := w.slots.beginPoll(polling)
		if reserved == 0 {
			polls.Wait()
			return failure
		}
		polls.Add(1)
		go func() {
			defer polls.Done()
			defer w.slots.endPoll()
			result, err := w.poll(polling, reserved, wait)
			if err != nil {
				firstFailure.Do(func() { failure = err })
				stopPolling()
			}
			if len(result.leases) == 0 && wait > 0 && !result.mustAskAgain {
				// The slots stay reserved meanwhile, or they would start the next request.
				w.clock.sleepUntil(polling, result.sent.Add(idleWait))
			}
			w.start(ctx, result.leases, result.sent, reserved)
		}()
	}
}

// wait returns how long a request waits for work. A lease that arrives a third of the ttl after its request needs a
// heartbeat before its job starts. Of several requests, one would often be that old, so they end earlier. An automatic
// ttl would make an idle worker ask every two seconds, so its maximum counts here.
func (w *worker) wait() time.Duration {
	ttl := ttlAtAge(w.ttl, maxAutoTTL)
	wait := min(pollWait, ttl/3)
	if w.concurrency > maxLeases {
		return min(wait, max(ttl/4, idleWait))
	}
	return wait
}

// start runs the leases of a request that has reserved this many slots, and releases the other slots.
func (w *worker) start(working context.Context, leases []*lease, sent time.Time, reserved int) {
	w.jobs.Add(len(leases))
	w.health.running.Add(int64(len(leases)))
	w.countStarting(working, len(leases))
	for _, l := range leases {
		go func() {
			defer w.jobs.Done()
			defer w.health.running.Add(-1)
			w.countStarting(working, -1)
			w.handle(working, l, sent)
			if !l.hasPassedSlot {
				w.slots.release(1)
			}
		}()
	}
	w.slots.release(reserved - len(leases))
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

// signOff requeues the leases that have not arrived, and removes the worker from the list of the cluster. Both share one
// time limit, so that a cluster that is away delays the shutdown only once.
func (w *worker) signOff() {
	ctx, cancel := context.WithTimeout(context.Background(), signOffTime)
	defer cancel()
	w.reconcile(ctx, 0)
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/workers/" + url.PathEscape(w.name)
	// A worker that does not sign off leaves the list later.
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
	case !w.canNameInPath(), queryLength(w.handlerNames) > maxNameBytesInPath && !w.withoutBody.isActive():
		return nil, w.handlerNames
	}
	return w.handlerNames, nil
}

func (w *worker) canNameInPath() bool {
	return len(w.handlerNames) <= maxNamesInPath && !w.isPathRefused.Load()
}

// queryLength returns the number of bytes that the names of functions add to a path.
func queryLength(names []string) (length int) {
	for _, name := range names {
		length += len("&handler=") + len(url.QueryEscape(name))
	}
	return length
}

// path returns the path of an action on the queue, with a query for these namespaces and handlers.
func (w *worker) path(action string, namespaces, handlers []string) string {
	path := "/v1/queues/" + url.PathEscape(w.queue) + "/" + action
	if query := (url.Values{"namespace": namespaces, "handler": handlers}).Encode(); query != "" {
		path += "?" + query
	}
	return path
}

// prefer returns the header Prefer of a request for leases.
func (w *worker) prefer() string {
	preferences := askAgain + ", process=" + processID()
	if w.namespaces.prefer == "" {
		return preferences
	}
	return w.namespaces.prefer + ", " + preferences
}

// A pollResult is the response to a request for leases.
type pollResult struct {
	leases []*lease
	// sent is the time of the request on the [leaseClock]. The leases count from it.
	sent time.Time
	// mustAskAgain is true if the node has work for the next request.
	mustAskAgain bool
}

// poll requests at most count leases until a node responds or ctx is done.
func (w *worker) poll(ctx context.Context, count int, wait time.Duration) (pollResult, error) {
	ctx, cancel := withGrace(ctx, stopGrace)
	defer cancel()
	for {
		result := pollResult{sent: w.clock.now()}
		namespaces := w.namespaces.names()
		ttl := durationText(ttlAtAge(w.ttl, 0))
		inPath, inBody := w.names()
		open := w.session.begin()
		// Only the same key recovers leases whose response was lost, so the request is repeated until a node responds.
		r := request{
			method:     http.MethodPost,
			path:       w.path("lease", namespaces, inPath),
			body:       leaseRequest{Worker: w.name, Max: count, TTL: ttl, Wait: durationText(wait), Handlers: inBody},
			key:        newKey(),
			prefer:     w.prefer(),
			session:    open.sessionID,
			tryTimeout: wait + tryTimeout,
			onFailure:  w.onFailure,
			onSuccess: func(header http.Header) {
				result.mustAskAgain = header.Get("Preference-Applied") == askAgain
				w.noteSharedName(header.Get("Campanile-Shared-Name") == "true")
				w.session.noteSupport(header)
			},
		}
		err := w.client.send(ctx, r, &result.leases)
		isStopped := ctx.Err() != nil
		if err != nil {
			result.leases = nil
		}
		if err != nil && isStopped {
			result.leases = w.recoverLeases(r)
		}
		result.leases = w.session.end(open, result.leases)
		switch {
		case err == nil:
			w.health.answered()
			return result, nil
		case isStopped:
			return result, nil
		case len(inPath) > 0 && hasStatus(err, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge):
			w.isPathRefused.Store(true)
		case len(inBody) > 0 && w.canNameInPath() && hasStatus(err, http.StatusRequestEntityTooLarge):
			w.withoutBody.start()
		case len(inBody) > 0 && hasStatus(err, http.StatusRequestEntityTooLarge):
			w.withoutNames.start()
		case !w.namespaces.fallBack(namespaces, err):
			return pollResult{sent: result.sent}, err
		}
	}
}

// noteSharedName warns when another process begins to use the name of this worker.
func (w *worker) noteSharedName(isShared bool) {
	wasShared := w.sharesName.Swap(isShared)
	if isShared && !wasShared {
		w.client.logger().Warn("another process works under the same name: give each machine its own host name",
			"queue", w.queue, "name", w.name)
	}
}

// recoverLeases returns the leases that were on their way when the stop closed the connection of a request.
func (w *worker) recoverLeases(r request) (leases []*lease) {
	ctx, cancel := context.WithTimeout(context.Background(), signOffTime)
	defer cancel()
	path, query, _ := strings.Cut(r.path, "?")
	r.path, r.until, r.onFailure = strings.TrimSuffix(path+"?immediate=true&"+query, "&"), time.Now(), nil
	if w.client.send(ctx, r, &leases) != nil {
		return nil
	}
	return leases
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
