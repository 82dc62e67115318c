package campanile

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

const ttl = time.Minute

// granted returns a lease that started this long before its deadline.
func granted(left time.Duration) *lease {
	startedAt := time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC)
	return &lease{ID: "lse_1", StartedAt: startedAt, Job: Job{Deadline: startedAt.Add(left)}}
}

func TestLeaseCountsFromItsRequestAndHeartbeatsExtendIt(t *testing.T) {
	sent := time.Now()
	timer := newLeaseTimer(granted(time.Hour), ttl, sent, sent.Add(20*time.Second))
	if !timer.end.Equal(sent.Add(ttl)) || !timer.nextHeartbeat.Equal(sent.Add(ttl/3)) {
		t.Errorf("end %v, next heartbeat %v", timer.end.Sub(sent), timer.nextHeartbeat.Sub(sent))
	}
	timer.renew(sent.Add(25*time.Second), 0)
	if end, next := timer.end.Sub(sent), timer.nextHeartbeat.Sub(sent); end != 85*time.Second || next != 45*time.Second {
		t.Errorf("end %v, next heartbeat %v", end, next)
	}
}

func TestDeadlineCountsFromTheResponseAndHeartbeatsDoNotExtendIt(t *testing.T) {
	sent := time.Now()
	timer := newLeaseTimer(granted(10*time.Second), ttl, sent, sent.Add(20*time.Second))
	for range 2 {
		if end := timer.end.Sub(sent); end != 30*time.Second {
			t.Errorf("the lease ends after %v", end)
		}
		timer.renew(sent.Add(25*time.Second), 0)
	}
}

func TestJobThatMayOutliveItsLeaseContinuesUntilShortlyBeforeItsDeadline(t *testing.T) {
	sent, l := time.Now(), granted(time.Hour)
	l.MayOutlive = true
	if timer := newLeaseTimer(l, ttl, sent, sent); !timer.stopAt().Equal(sent.Add(time.Hour - 11*time.Second)) {
		t.Errorf("the job stops after %v", timer.stopAt().Sub(sent))
	}
}

func TestEveryJobStopsBeforeANearDeadlineByATenthOfItsTime(t *testing.T) {
	sent := time.Now()
	l := granted(10 * time.Second)
	for _, l.MayOutlive = range []bool{false, true} {
		timer := newLeaseTimer(l, ttl, sent, sent)
		if stop := timer.stopAt().Sub(sent); stop != 9*time.Second {
			t.Error(l.MayOutlive, stop)
		}
	}
}

func TestLastHeartbeatsExtendAShortLeaseToTheDeadline(t *testing.T) {
	start := time.Now()
	timer := newLeaseTimer(granted(2*time.Minute), 3*time.Second, start, start)
	timer.renew(start.Add(97*time.Second), 0)
	if end, stop := timer.end.Sub(start), timer.stopAt().Sub(start); end != 100*time.Second || stop != end {
		t.Errorf("end %v, stop %v", end, stop)
	}
	timer.renew(start.Add(98*time.Second), 0)
	if end, stop := timer.end.Sub(start), timer.stopAt().Sub(start); end != 2*time.Minute || stop != 109*time.Second {
		t.Errorf("end %v, stop %v", end, stop)
	}
}

func TestLeaseWithoutADeadlineEndsAfterItsTTL(t *testing.T) {
	sent := time.Now()
	l := granted(0)
	l.Deadline = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	if timer := newLeaseTimer(l, ttl, sent, sent); !timer.end.Equal(sent.Add(ttl)) {
		t.Errorf("the lease ends after %v", timer.end.Sub(sent))
	}
}

func TestAutomaticTTLGrowsWithTheAgeOfTheJobButOnlyWhenAHeartbeatSucceeds(t *testing.T) {
	start := time.Now()
	timer := newLeaseTimer(granted(time.Hour), AutoTTL, start, start)
	for age, want := range map[time.Duration]time.Duration{
		time.Second: 6 * time.Second, 30500 * time.Millisecond: 30 * time.Second, time.Hour: time.Minute,
	} {
		if got := timer.ttlAt(start.Add(age)); got != want {
			t.Error(age, got)
		}
	}
	if end, next := timer.end.Sub(start), timer.nextHeartbeat.Sub(start); end != 6*time.Second || next != time.Second {
		t.Errorf("end %v, next heartbeat %v", end, next)
	}
	timer.renew(start.Add(30*time.Second), 0)
	if end, next := timer.end.Sub(start), timer.nextHeartbeat.Sub(start); end != time.Minute || next != 35*time.Second {
		t.Errorf("end %v, next heartbeat %v", end, next)
	}
}

func TestTimeLimitOfAHeartbeatGrowsFromASixthToHalfOfTheTTL(t *testing.T) {
	for ttl, seconds := range map[time.Duration][]float64{
		time.Second: {0.5, 0.5}, 6 * time.Second: {1, 2, 3, 3}, 96 * time.Second: {16, 30}, time.Hour: {30, 30},
	} {
		limit := heartbeatLimit(ttl)
		for _, want := range seconds {
			// A round without a timeout changes nothing.
			limit.endRound()
			if limit.current.Seconds() != want {
				t.Error(ttl, limit.current, want)
			}
			limit.hasTimedOut = true
			limit.endRound()
		}
	}
}

// withSlowCommits returns a worker with a new lease, whose node takes this long for each request.
func withSlowCommits(t *testing.T, commit, ttl time.Duration) (*worker, *lease) {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if !strings.HasSuffix(r.URL.Path, "/readyz") {
			sleep(r.Context(), commit)
		}
		io.WriteString(w, "{}")
	})
	w := (&App{Name: "shop", Client: &Client{Endpoints: []string{endpoint}}}).worker("shop", context.Background())
	l := granted(time.Hour)
	l.timer = newLeaseTimer(l, ttl, w.clock.now(), w.clock.now())
	return w, l
}

func TestHeartbeatSucceedsIfEachTakesLongerThanTheFirstLimit(t *testing.T) {
	t.Parallel()
	w, l := withSlowCommits(t, 1200*time.Millisecond, 6*time.Second)
	end := l.timer.end
	if _, err := w.heartbeat(context.Background(), l, end); err != nil || l.timer.end.Sub(end) < time.Second {
		t.Error(err, l.timer.end.Sub(end))
	}
}

func TestReportSucceedsIfEachTakesLongerThanTheFirstLimit(t *testing.T) {
	t.Parallel()
	w, l := withSlowCommits(t, 2*time.Second, time.Second)
	ctx, cancel := withDefaultTimeout(context.Background())
	defer cancel()
	if err := w.settle(ctx, l, settleRequest{Outcome: "cancelled"}, true); err != nil {
		t.Error(err)
	}
}
