package campanile

import (
	"context"
	"net/http"
	"runtime"
	"sync"
	"time"
)

const (
	// maxInFlight is the number of batches that are sent at the same time, for one task or queue.
	maxInFlight = 4
	// maxReportBytes limits the texts in a batch of reports. JSON can make them six times as long, and a body has 1 MiB.
	maxReportBytes = 150 << 10
)

// A reportQueue holds the reports that wait for a request.
type reportQueue struct {
	mutex   sync.Mutex
	waiting []*queuedReport
	senders senders
	// starting is the number of leased jobs whose goroutines have not run yet.
	starting int
}

// isDue reports whether a batch should be sent. Short jobs from one response end within a moment, so a batch that is not
// full waits until all have started. It never waits for a function.
func (q *reportQueue) isDue() bool {
	return len(q.waiting) >= maxLeases || len(q.waiting) > 0 && q.starting == 0
}

type queuedReport struct {
	settleRequest
	// until ends the tries.
	until time.Time
	// done is closed when the fields below are set.
	done       chan struct{}
	isAnswered bool
	rejection  error
}

// senders counts the goroutines that send batches. The mutex of their queue guards it.
type senders struct {
	count int
	// isStarting is true while a new one has not looked at the queue. It takes what arrives until then.
	isStarting bool
}

// add reports whether the caller must start another goroutine for a queue that is not empty.
func (s *senders) add(limit int) bool {
	if s.isStarting || s.count >= limit {
		return false
	}
	s.count, s.isStarting = s.count+1, true
	return true
}

// settleTogether sends a report with the others that are ready. If it is not answered, the caller must send it alone.
func (w *worker) settleTogether(
	working context.Context, l *lease, report settleRequest, until time.Time,
) (isAnswered bool, rejection error) {
	report.Lease = l.ID
	queued := &queuedReport{settleRequest: report, until: until, done: make(chan struct{})}
	w.reports.mutex.Lock()
	w.reports.waiting = append(w.reports.waiting, queued)
	w.addSender(working)
	w.reports.mutex.Unlock()
	<-queued.done
	l.hasPassedSlot = queued.isAnswered
	return queued.isAnswered, queued.rejection
}

// countStarting changes the number of jobs that are about to start.
func (w *worker) countStarting(working context.Context, change int) {
	w.reports.mutex.Lock()
	defer w.reports.mutex.Unlock()
	w.reports.starting += change
	w.addSender(working)
}

// addSender starts a goroutine for the waiting reports, if one is needed. The caller must hold the mutex.
func (w *worker) addSender(working context.Context) {
	if !w.reports.isDue() || !w.reports.senders.add(max(maxInFlight, w.concurrency/maxLeases)) {
		return
	}
	go func() {
		// Lets the jobs that are about to end join the batch.
		runtime.Gosched()
		for batch := w.nextReports(working, true); len(batch) > 0; batch = w.nextReports(working, false) {
			w.sendReports(working, batch)
			for _, report := range batch {
				close(report.done)
			}
		}
	}()
}

// nextReports removes a batch from the queue. If it is empty, the sender must end.
func (w *worker) nextReports(working context.Context, isFirst bool) []*queuedReport {
	q := &w.reports
	q.mutex.Lock()
	defer q.mutex.Unlock()
	count := 0
	for size := 0; q.isDue() && count < min(len(q.waiting), maxLeases) && size < maxReportBytes; count++ {
		size += len(q.waiting[count].Output) + len(q.waiting[count].Error)
	}
	batch := q.waiting[:count]
	q.waiting = q.waiting[count:]
	if isFirst {
		q.senders.isStarting = false
	}
	if count == 0 {
		q.senders.count--
	}
	w.addSender(working)
	return batch
}

// sendReports settles a batch. Unless the worker stops, it also leases firings for the slots of these jobs and for
// free ones. After an error, each job keeps its slot.
func (w *worker) sendReports(working context.Context, batch []*queuedReport) {
	var body struct {
		Reports  []*settleRequest `json:"reports"`
		Lease    *leaseRequest    `json:"lease,omitempty"`
		Handlers []string         `json:"handlers,omitempty"`
	}
	inPath, inBody := w.names()
	until := batch[0].until
	for _, report := range batch {
		body.Reports, until = append(body.Reports, &report.settleRequest), earlier(until, report.until)
	}
	ctx, reserved := context.WithoutCancel(working), len(batch)
	if working.Err() == nil {
		reserved += w.slots.take(maxLeases - reserved)
		body.Lease = &leaseRequest{Worker: w.name, Max: reserved, TTL: durationText(ttlAtAge(w.ttl, 0))}
		body.Handlers = inBody
		// A retry must not take leases long after the worker was stopped.
		var cancel context.CancelFunc
		ctx, cancel = withGrace(working, stopGrace)
		defer cancel()
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()

	var answer struct {
		Lost   []struct{ Lease, Detail string }
		Leases []*lease
	}
	sent := w.clock.now()
	open := w.session.begin()
	err := w.sendReport(ctx, request{
		method:    http.MethodPost,
		path:      w.path("settle", w.namespaces.names(), inPath),
		body:      body,
		key:       newKey(),
		prefer:    w.prefer(),
		session:   open.sessionID,
		limit:     w.reportLimit(time.Until(until)),
		grace:     signOffTime,
		onFailure: w.onFailure,
		onSuccess: w.session.noteSupport,
	}, &answer)
	if err != nil {
		w.session.end(open, nil)
		w.slots.release(reserved - len(batch))
		return
	}
	w.start(working, w.session.end(open, answer.Leases), sent, reserved)
	for _, report := range batch {
		report.isAnswered = true
		for _, lost := range answer.Lost {
			if lost.Lease == report.Lease {
				report.rejection = &Error{Status: http.StatusConflict, Code: "lease_lost", Detail: lost.Detail}
			}
		}
	}
}
