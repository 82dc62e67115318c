package campanile

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func withTokens(tokens ...uint64) (leases []*lease) {
	for _, token := range tokens {
		leases = append(leases, &lease{ID: fmt.Sprint("lse_", token), Job: Job{FencingToken: token}})
	}
	return leases
}

func listOf(completeThrough uint64, ids ...string) leaseList {
	list := leaseList{CompleteThrough: completeThrough}
	for _, id := range ids {
		list.Leases = append(list.Leases, struct{ Lease string }{id})
	}
	return list
}

func TestLeaseIsRequeuedAfterTheGracePeriodAndThenNeverStarts(t *testing.T) {
	var s session
	first, second := s.begin(), s.begin()
	list, now := listOf(3, "lse_1", "lse_2"), time.Now()
	if due, isMissing := s.compare(s.id, list, now, firstGrace); len(due) > 0 || !isMissing {
		t.Error(due, isMissing)
	}
	s.end(first, withTokens(1))
	if due, _ := s.compare(s.id, list, now.Add(firstGrace), firstGrace); !slices.Equal(due, []string{"lse_2"}) {
		t.Error(due)
	}
	if kept := s.end(second, withTokens(2, 3)); len(kept) != 1 || kept[0].ID != "lse_3" {
		t.Error(kept)
	}
	if _, isReceived := s.received["lse_2"]; isReceived || len(s.open) > 0 {
		t.Error(s.received, s.open)
	}
}

func TestGracePeriodDoublesWithEachResponseThatComesTooLate(t *testing.T) {
	var s session
	for _, want := range []float64{2, 4, 8, 16, 32, 60, 60} {
		open := s.begin()
		s.compare(s.id, listOf(2, "lse_1", "lse_2"), time.Now(), 0)
		s.end(open, withTokens(1, 2))
		if _, grace := s.current(); grace.Seconds() != want {
			t.Error(grace, want)
		}
	}
}

func TestListOfALaggingNodeDoesNotRemoveNewerLeases(t *testing.T) {
	var s session
	s.end(s.begin(), withTokens(1, 2, 3))
	s.compare(s.id, listOf(2, "lse_2"), time.Now(), 0)
	if due, _ := s.compare(s.id, listOf(3, "lse_2", "lse_3"), time.Now(), 0); len(due) > 0 || len(s.received) != 2 {
		t.Error(due, s.received)
	}
}

func TestFullSessionTakesANewIDAndIgnoresTheListOfTheOldOne(t *testing.T) {
	var s session
	old := s.begin()
	for token := range uint64(maxReceived + 1) {
		s.end(s.begin(), withTokens(token))
	}
	due, _ := s.compare(old.sessionID, listOf(1, "lse_1"), time.Now(), 0)
	if len(due) > 0 || len(s.received) > 0 || s.begin().sessionID == old.sessionID {
		t.Error(due, len(s.received))
	}
}

// A recordingNode records sessions. It lists its leases until they are requeued.
type recordingNode struct {
	mutex  sync.Mutex
	leases []string
	// requests has the method and the path of each request.
	requests []string
	// report is the body of the last request with a report.
	report atomic.Pointer[string]
}

// app returns an application whose other requests go to a handler.
func (n *recordingNode) app(t *testing.T, job Handler, others http.HandlerFunc) *App {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if text := string(body); strings.HasSuffix(r.URL.Path, "/settle") {
			n.report.Store(&text)
		}
		w.Header().Set("Campanile-Session", "true")
		if !n.respond(w, r) {
			others(w, r)
		}
	})
	client := &Client{Endpoints: []string{endpoint}, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	app := &App{Name: "shop", Client: client, Concurrency: 1, TTL: time.Hour}
	app.Handle(Schedule{Name: "team/job"}, job)
	return app
}

func (n *recordingNode) respond(w http.ResponseWriter, r *http.Request) (hasResponded bool) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.requests = append(n.requests, r.Method+" "+r.URL.Path)
	if strings.Contains(r.URL.Path, "/sessions/") {
		json.NewEncoder(w).Encode(listOf(9, n.leases...))
		return true
	}
	n.leases = slices.DeleteFunc(n.leases, func(id string) bool { return r.URL.Path == "/v1/leases/"+id+"/requeue" })
	return strings.HasSuffix(r.URL.Path, "/requeue")
}

func (n *recordingNode) seen(word string) []string {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(n.requests), func(request string) bool { return !strings.Contains(request, word) })
}

func TestFullWorkerRequeuesOnlyTheLeaseThatHasNotArrived(t *testing.T) {
	t.Parallel()
	node, mayEnd := &recordingNode{leases: []string{"lse_1", "lse_2"}}, make(chan struct{})
	defer close(mayEnd)
	job := func(context.Context, *Job) error {
		<-mayEnd
		return nil
	}
	var grant sync.Once
	work(t, node.app(t, job, func(w http.ResponseWriter, _ *http.Request) {
		grant.Do(func() {
			io.WriteString(w, `[{"lease": "lse_1", "schedule": "team/job", "deadline": "9999-01-01T00:00:00Z"}]`)
		})
	}))
	Eventually(t, "a round after the requeue", func() bool { return len(node.seen("/shop/sessions/")) >= 3 })
	if got := node.seen("/requeue"); !slices.Equal(got, []string{"POST /v1/leases/lse_2/requeue"}) {
		t.Error(got)
	}
}

func TestJobThatOutlastsTheDrainAsksForNoRetry(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	node, mayEnd := &recordingNode{leases: []string{"lse_1"}}, make(chan struct{})
	var grant sync.Once
	app := node.app(t, func(ctx context.Context, _ *Job) error {
		stop()
		<-mayEnd
		return RetryAfter(ctx.Err(), time.Minute)
	}, func(w http.ResponseWriter, _ *http.Request) {
		grant.Do(func() {
			io.WriteString(w, `[{"lease": "lse_1", "schedule": "team/job", "deadline": "9999-01-01T00:00:00Z"}]`)
		})
	})
	app.DrainWithin = time.Millisecond
	if err := app.Work(ctx); err != nil {
		t.Error(err)
	}
	close(mayEnd)
	Eventually(t, "the report", func() bool { return node.report.Load() != nil })
	if report := *node.report.Load(); !strings.Contains(report, `"retry"`) || strings.Contains(report, "retry_after") {
		t.Error(report)
	}
}

func TestWorkerRequeuesBeforeItSignsOffIfTheClusterRecordsSessions(t *testing.T) {
	for isRecorded, want := range map[bool]int{true: 1, false: 0} {
		node := &recordingNode{leases: []string{"lse_1"}}
		w := node.app(t, doNothing, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Campanile-Session", fmt.Sprint(isRecorded))
		}).worker("shop", context.Background())
		w.poll(context.Background(), 1, 0)
		w.signOff()
		all := node.seen("/v1/")
		if len(node.seen("/requeue")) != want || len(all) != 2+2*want || !strings.HasPrefix(all[len(all)-1], "DELETE") {
			t.Error(isRecorded, all)
		}
	}
}

func TestFailedRoundPausesAndLeavesTheHealthAlone(t *testing.T) {
	for status, want := range map[int]time.Duration{503: reconcileInterval, 403: reconcileInterval} {
		app := &App{Client: &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"code": "no"}`, status)
		})}}}
		w := app.worker("shop", context.Background())
		w.session.isRecorded.Store(true)
		if got := w.reconcile(context.Background(), 0); got != want || app.Health().LastError != nil {
			t.Error(status, got, app.Health())
		}
	}
}

func TestLateLeaseStartsOnlyAfterItsConfirmationAndIsOtherwiseGivenBack(t *testing.T) {
	const settled, requeued = "settle", "requeue"
	for _, test := range []struct {
		name string
		// status and body answer the first heartbeat, which takes this long, or gets no response. Later ones succeed.
		status                            int
		body                              string
		takes, deadline                   time.Duration
		isUnrecorded, isStopping, wantRun bool
		wantHeartbeats                    int64
		want                              string
	}{
		{name: "confirmed", status: 200, wantRun: true, wantHeartbeats: 1, want: settled},
		{name: "slow", status: 200, takes: 50 * time.Minute, wantRun: true, wantHeartbeats: 2, want: settled},
		{name: "long outage", takes: 2 * time.Hour, wantRun: true, wantHeartbeats: 2, want: settled},
		{name: "lost", status: 409, body: `{"code": "lease_lost"}`, wantHeartbeats: 1, want: requeued},
		{name: "replaced", status: 200, body: `{"stop": true}`, wantHeartbeats: 1, want: requeued},
		{name: "replaced without a session", status: 200, body: `{"stop": true}`, isUnrecorded: true, wantHeartbeats: 1, want: requeued},
		{name: "near the deadline", status: 200, takes: 9 * time.Minute, deadline: 10 * time.Minute, wantHeartbeats: 1, want: requeued},
		{name: "shutdown", takes: time.Minute, isStopping: true, wantHeartbeats: 1, want: requeued},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			var node recordingNode
			var hasRun atomic.Bool
			var heartbeats atomic.Int64
			var jump func(time.Duration)
			job := func(context.Context, *Job) error {
				hasRun.Store(true)
				return nil
			}
			w := node.app(t, job, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Prefer") != "starting" || heartbeats.Add(1) > 1 {
					return
				}
				jump(test.takes)
				if test.status == 0 {
					<-r.Context().Done()
					return
				}
				w.WriteHeader(test.status)
				io.WriteString(w, test.body)
			}).worker("shop", context.Background())
			jump = jumping(&w.clock)
			w.session.isRecorded.Store(!test.isUnrecorded)
			l := granted(24 * time.Hour)
			if test.deadline > 0 {
				l = granted(test.deadline)
			}
			l.ID, l.Schedule, l.MayOutlive = "lse_1", "team/job", true
			w.session.end(w.session.begin(), []*lease{l})
			working, stop := context.WithCancel(context.Background())
			defer stop()
			if test.isStopping {
				stop()
			}
			w.handle(working, l, w.clock.now().Add(-30*time.Minute))
			_, isReceived := w.session.received[l.ID]
			if hasRun.Load() != test.wantRun || heartbeats.Load() != test.wantHeartbeats || isReceived != (test.want == settled) {
				t.Error(hasRun.Load(), heartbeats.Load(), isReceived)
			}
			if got := slices.Concat(node.seen(settled), node.seen(requeued)); len(got) != 1 || !strings.HasSuffix(got[0], test.want) {
				t.Error(got)
			}
		})
	}
}

func TestFirstLimitOfAReportIsTwiceTheDurationOfTheLastOne(t *testing.T) {
	t.Parallel()
	w, l := withSlowCommits(t, time.Second, time.Second)
	if err := w.settle(context.Background(), l, settleRequest{Outcome: "succeeded"}, false); err != nil {
		t.Error(err)
	}
	if got := w.reportLimit(reportTime).current; got < 2*time.Second {
		t.Error(got)
	}
	w.lastReport.Store(int64(time.Hour))
	if got := w.reportLimit(reportTime).current; got != defaultTimeout {
		t.Error(got)
	}
}
