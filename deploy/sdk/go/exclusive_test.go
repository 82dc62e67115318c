package campanile

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// An overrun is a worker that still runs the function of lse_1, although that lease is lost.
type overrun struct {
	recordingNode
	t       *testing.T
	worker  *worker
	working context.Context
	stop    func()
	starts  atomic.Int64
	// The function of lse_1 returns when mayReturn is closed, and its report gets a response when mayReport is.
	mayReturn, mayReport chan struct{}
	// second is the response to the requests for lse_2, if that must stop.
	second atomic.Pointer[string]
}

func newOverrun(t *testing.T) *overrun {
	t.Parallel()
	o := &overrun{t: t, mayReturn: make(chan struct{}), mayReport: make(chan struct{})}
	o.working, o.stop = context.WithCancel(context.Background())
	job := func(_ context.Context, job *Job) error {
		o.starts.Add(1)
		if job.Firing == "frg_1" {
			<-o.mayReturn
		}
		return nil
	}
	app := o.app(t, job, func(w http.ResponseWriter, r *http.Request) {
		second := o.second.Load()
		switch {
		case strings.HasSuffix(r.URL.Path, "/settle"):
			if strings.Contains(*o.report.Load(), "succeeded") {
				<-o.mayReport
			}
		case strings.Contains(r.URL.Path, "lse_1"), second != nil && *second == "lost":
			http.Error(w, `{"code": "lease_lost"}`, http.StatusConflict)
			return
		case second != nil:
			io.WriteString(w, `{"stop": true}`)
			return
		}
		io.WriteString(w, "{}")
	})
	// Each test has a schedule of its own, because all share one process.
	app.Handle(Schedule{Name: o.schedule()}, job)
	app.TTL = 3 * time.Second
	o.worker = app.worker("shop", context.Background())
	first := o.lease("1", true)
	t.Cleanup(func() {
		o.stop()
		closeOnce(o.mayReturn)
		closeOnce(o.mayReport)
		<-first
	})
	Eventually(t, "the loss of the first lease", func() bool { return o.starts.Load() == 1 && o.first().stoppedAt.Load() != nil })
	return o
}

func (o *overrun) schedule() string { return "team/" + strings.ReplaceAll(o.t.Name(), "/", "-") }

func (o *overrun) first() *execution {
	found, _ := executing.Load(o.schedule())
	return found.(*execution)
}

// lease hands the worker a lease, and returns a channel that is closed when the worker is done with it.
func (o *overrun) lease(number string, isExclusive bool) <-chan struct{} {
	l, done := granted(24*time.Hour), make(chan struct{})
	l.ID, l.Firing, l.Schedule = "lse_"+number, "frg_"+number, o.schedule()
	l.Exclusive, l.MayOutlive = isExclusive, true
	go func() {
		defer close(done)
		o.worker.handle(o.working, l, o.worker.clock.now())
	}()
	return done
}

// waitForRequest waits for a further request with this word in its path.
func (o *overrun) waitForRequest(word string) {
	before := len(o.seen(word))
	Eventually(o.t, word, func() bool { return len(o.seen(word)) > before })
}

func (o *overrun) expect(starts int64, requeues int) {
	o.t.Helper()
	if o.starts.Load() != starts || len(o.seen("lse_2/requeue")) != requeues {
		o.t.Error(o.starts.Load(), o.seen("/v1/"))
	}
}

func closeOnce(channel chan struct{}) {
	select {
	case <-channel:
	default:
		close(channel)
	}
}

func TestExclusiveLeaseIsKeptUntilTheLateSuccessIsReportedAndThenRequeued(t *testing.T) {
	o := newOverrun(t)
	second := o.lease("2", true)
	o.waitForRequest("lse_2/heartbeat")
	close(o.mayReturn)
	Eventually(t, "the report", func() bool { return o.report.Load() != nil })
	o.waitForRequest("lse_2/heartbeat")
	o.expect(1, 0)
	close(o.mayReport)
	<-second
	o.expect(1, 1)
	if report := *o.report.Load(); !strings.Contains(report, "succeeded") {
		t.Error(report)
	}
}

func TestExclusiveLeaseStartsWhileTheReportOfAnEarlierOneIsUnderWay(t *testing.T) {
	o := newOverrun(t)
	close(o.mayReturn)
	Eventually(t, "the report", func() bool { return o.report.Load() != nil })
	o.lease("2", true)
	Eventually(t, "the start", func() bool { return o.starts.Load() == 2 })
}

func TestLeaseThatIsNotExclusiveStartsBesideAnExclusiveOne(t *testing.T) {
	o := newOverrun(t)
	close(o.mayReport)
	<-o.lease("2", false)
	o.expect(2, 0)
}

func TestExclusiveLeaseIsRefusedIfTheEarlierFunctionHangs(t *testing.T) {
	o := newOverrun(t)
	longAgo := time.Now().Add(-stopTimeout)
	o.first().stoppedAt.Store(&longAgo)
	<-o.lease("2", true)
	o.expect(1, 0)
	for _, want := range []string{`"outcome":"retry"`, `"refused":true`, "frg_1", "restart the process"} {
		if report := *o.report.Load(); !strings.Contains(report, want) {
			t.Error(want, report)
		}
	}
}

func TestWaitingLeaseGoesBackWithoutAReport(t *testing.T) {
	for _, event := range []string{"lost", "cancelled", "shutdown"} {
		t.Run(event, func(t *testing.T) {
			o := newOverrun(t)
			second := o.lease("2", true)
			o.waitForRequest("lse_2/heartbeat")
			if event == "shutdown" {
				o.stop()
			} else {
				o.second.Store(&event)
			}
			<-second
			o.expect(1, 1)
			if report := o.report.Load(); report != nil {
				t.Error(*report)
			}
		})
	}
}

func TestEachWayToNoticeAStopIsObserved(t *testing.T) {
	stopped, stop := context.WithCancelCause(context.Background())
	stop(ErrLeaseLost)
	for name, notice := range map[string]func(context.Context){
		"Done":  func(ctx context.Context) { <-ctx.Done() },
		"Err":   func(ctx context.Context) { _ = ctx.Err() },
		"Cause": func(ctx context.Context) { _ = context.Cause(ctx) },
		"child": func(ctx context.Context) {
			_, cancel := context.WithCancel(ctx)
			cancel()
		},
	} {
		observed := &observedContext{Context: stopped}
		notice(context.WithValue(observed, jobKey{}, nil))
		if !observed.isObserved.Load() {
			t.Error(name)
		}
	}
}
