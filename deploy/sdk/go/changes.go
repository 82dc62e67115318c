package campanile

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"time"
)

// A batch within these limits shares an entry of the log of the cluster with other writes.
const (
	maxChanges     = 500
	maxChangeBytes = 60_000
)

// A request costs the cluster far more than a change. So while one is sent, another starts only for this many changes,
// or if the first takes this long.
const (
	manyChanges = 100
	slowRequest = 20 * time.Millisecond
)

// gatherTime is how long the next request waits for the callers of the last one, who often have another change.
const gatherTime = time.Millisecond

// A change sets or cancels one timer.
type change struct {
	key string
	// item is the JSON in the list "set" or "cancel".
	item     []byte
	isCancel bool
	// traceparent is a further field of the item.
	traceparent string

	// The mutex of the queue guards these fields. next is the following change of the same key.
	next        *change
	batch       *batch
	isAbandoned bool

	// done is closed when the fields below are set.
	done    chan struct{}
	existed bool
	err     error
}

// size returns about how many bytes the change takes in a request.
func (c *change) size() int {
	return len(c.item) + 2*len(c.traceparent) + 1
}

// A batch is the changes of one request.
type batch struct {
	changes []*change
	// callers counts those who still wait. The last one that gives up ends the retries with cancel.
	callers int
	cancel  context.CancelFunc
}

// A changeQueue holds the changes of a task that wait for a request.
type changeQueue struct {
	mutex sync.Mutex
	// ready has at most one change of a key, and none while another one of the key is sent.
	ready []*change
	// last has the newest unfinished change of each key.
	last    map[string]*change
	senders senders
	// sentAt is when the last request began, and recheck is set while changes wait for it to become slow.
	sentAt  time.Time
	recheck *time.Timer
	// gathered, if set, is closed when this many changes are ready.
	gathered chan struct{}
	expected int
	// failure is why the last request was not answered, or nil.
	failure error
}

// submit sends a change with the others that are ready, and reports whether a timer waited under its key.
func (t *Task) submit(ctx context.Context, c *change) (existed bool, err error) {
	if ctx.Err() != nil {
		return false, fmt.Errorf("campanile: %w", context.Cause(ctx))
	}
	var timeout <-chan time.Time
	if _, ok := ctx.Deadline(); !ok {
		timer := time.NewTimer(defaultTimeout)
		defer timer.Stop()
		timeout = timer.C
	}
	c.done = make(chan struct{})
	t.enqueue(c)
	select {
	case <-c.done:
		return c.existed, c.err
	case <-ctx.Done():
		return false, t.changes.abandon(c, context.Cause(ctx))
	case <-timeout:
		return false, t.changes.abandon(c, context.DeadlineExceeded)
	}
}

func (t *Task) enqueue(c *change) {
	q := &t.changes
	q.mutex.Lock()
	defer q.mutex.Unlock()
	if q.last == nil {
		q.last = map[string]*change{}
	}
	if previous := q.last[c.key]; previous != nil {
		previous.next = c
	} else {
		q.ready = append(q.ready, c)
	}
	q.last[c.key] = c
	if q.gathered != nil && len(q.ready) >= q.expected {
		close(q.gathered)
		q.gathered = nil
	}
	t.addSender()
}

// abandon records that nobody waits for a change anymore, and returns the error for its caller.
func (q *changeQueue) abandon(c *change, cause error) error {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	c.isAbandoned = true
	if c.batch != nil {
		if c.batch.callers--; c.batch.callers == 0 {
			c.batch.cancel()
		}
	}
	if q.failure != nil {
		return fmt.Errorf("campanile: no answer in time: %w (%w)", q.failure, cause)
	}
	return fmt.Errorf("campanile: no answer in time: %w", cause)
}

// addSender starts a goroutine for the ready changes, if one is needed. The caller must hold the mutex.
func (t *Task) addSender() {
	q := &t.changes
	if len(q.ready) == 0 {
		return
	}
	if wait := time.Until(q.sentAt.Add(slowRequest)); q.senders.count > 0 && len(q.ready) < manyChanges && wait > 0 {
		if q.recheck == nil {
			q.recheck = time.AfterFunc(wait, func() {
				q.mutex.Lock()
				defer q.mutex.Unlock()
				q.recheck = nil
				t.addSender()
			})
		}
		return
	}
	if !q.senders.add(maxInFlight) {
		return
	}
	go func() {
		for isFirst := true; ; isFirst = false {
			// Lets the callers that are about to submit join the batch.
			runtime.Gosched()
			ctx, cancel := context.WithCancel(context.Background())
			b := &batch{cancel: cancel}
			if t.fill(b, isFirst); len(b.changes) == 0 {
				cancel()
				return
			}
			t.sendChanges(ctx, b.changes)
			gathered := t.changes.finish(b, ctx.Err() == nil)
			cancel()
			select {
			case <-gathered:
			case <-time.After(gatherTime):
			}
		}
	}()
}

// fill moves changes from the queue into a batch. If it stays empty, the sender must end.
func (t *Task) fill(b *batch, isFirst bool) {
	q := &t.changes
	q.mutex.Lock()
	defer q.mutex.Unlock()
	b.changes = make([]*change, 0, min(len(q.ready), maxChanges))
	isNeeded := isFirst || q.senders.count == 1 || len(q.ready) >= manyChanges
	for size := 0; isNeeded && len(q.ready) > 0 && len(b.changes) < maxChanges; {
		c := q.ready[0]
		if c.isAbandoned {
			q.release(c)
		} else if size += c.size(); size > maxChangeBytes && len(b.changes) > 0 {
			break
		} else {
			c.batch, b.changes = b, append(b.changes, c)
		}
		q.ready[0] = nil
		q.ready = q.ready[1:]
	}
	if isFirst {
		q.senders.isStarting = false
	}
	if b.callers = len(b.changes); b.callers == 0 {
		q.senders.count--
	} else {
		q.sentAt = time.Now()
	}
	t.addSender()
}

// finish wakes the callers of a batch. It returns a channel that is closed when the next batch need not wait for more.
func (q *changeQueue) finish(b *batch, isAnswered bool) <-chan struct{} {
	q.mutex.Lock()
	if isAnswered {
		q.failure = nil
	}
	for _, c := range b.changes {
		q.release(c)
	}
	gathered := make(chan struct{})
	if len(q.ready) >= manyChanges {
		close(gathered)
	} else {
		q.gathered, q.expected = gathered, min(len(q.ready)+len(b.changes), manyChanges)
	}
	q.mutex.Unlock()
	for _, c := range b.changes {
		close(c.done)
	}
	return gathered
}

// release makes the next change of the same key ready. The caller must hold the mutex.
func (q *changeQueue) release(c *change) {
	if c.next != nil {
		q.ready = append(q.ready, c.next)
	} else {
		delete(q.last, c.key)
	}
}

func (q *changeQueue) recordFailure(err error) {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	q.failure = err
}

// sendChanges sets the result of each change. A change that the cluster rejects does not fail the others.
func (t *Task) sendChanges(ctx context.Context, changes []*change) {
	var answer struct{ Existed []string }
	err := t.postChanges(ctx, changes, t.changes.recordFailure, &answer)
	if isInvalid(err) && len(changes) > 1 {
		t.sendChanges(ctx, changes[:len(changes)/2])
		t.sendChanges(ctx, changes[len(changes)/2:])
		return
	}
	slices.Sort(answer.Existed)
	for _, c := range changes {
		_, c.existed = slices.BinarySearch(answer.Existed, c.key)
		c.err = err
	}
	if hasCode(err, "too_many_timers") {
		// Cancelling needs no room.
		cancels := slices.DeleteFunc(slices.Clone(changes), func(c *change) bool { return !c.isCancel })
		if len(cancels) > 0 && len(cancels) < len(changes) {
			t.sendChanges(ctx, cancels)
		}
	}
}

// postChanges sends changes in one request.
func (t *Task) postChanges(ctx context.Context, changes []*change, onFailure func(error), result any) error {
	r := request{method: http.MethodPost, path: t.path, body: encodeChanges(changes), onFailure: onFailure}
	return t.post(ctx, r, result)
}

// isInvalid reports whether the cluster rejected a request for something in its body.
func isInvalid(err error) bool {
	var rejected *Error
	statuses := []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity}
	return errors.As(err, &rejected) && slices.Contains(statuses, rejected.Status) && !isTemporary(err)
}

// encodeChanges returns the body of a request.
func encodeChanges(changes []*change) encodedJSON {
	size := len(`{"set":[],"cancel":[]}`)
	for _, c := range changes {
		size += c.size()
	}
	appendList := func(body []byte, start string, isCancel bool) []byte {
		body, separator := append(body, start...), ""
		for _, c := range changes {
			if c.isCancel != isCancel {
				continue
			}
			body, separator = append(append(body, separator...), c.item...), ","
			if c.traceparent != "" {
				body = append(appendText(append(body[:len(body)-1], `,"traceparent":`...), c.traceparent), '}')
			}
		}
		return body
	}
	body := appendList(make([]byte, 0, size), `{"set":[`, false)
	return append(appendList(body, `],"cancel":[`, true), "]}"...)
}
