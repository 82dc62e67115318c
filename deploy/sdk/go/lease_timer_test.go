package campanile

import (
	"testing"
	"time"
)

const ttl = time.Minute

// granted returns a lease that started this long before its deadline.
func granted(left time.Duration) *lease {
	startedAt := time.Date(2026, 12, 1, 3, 0, 0, 0, time.UTC)
	return &lease{StartedAt: startedAt, Job: Job{Deadline: startedAt.Add(left)}}
}

func TestLeaseCountsFromItsRequestAndHeartbeatsExtendIt(t *testing.T) {
	sent := time.Now()
	timer := newLeaseTimer(granted(time.Hour), ttl, sent, sent.Add(20*time.Second))
	if !timer.end.Equal(sent.Add(ttl)) || !timer.nextHeartbeat.Equal(sent.Add(ttl/3)) {
		t.Errorf("end %v, next heartbeat %v", timer.end.Sub(sent), timer.nextHeartbeat.Sub(sent))
	}
	timer.renew(sent.Add(25 * time.Second))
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
		timer.renew(sent.Add(25 * time.Second))
	}
}

func TestJobThatMayOutliveItsLeaseStopsAtItsDeadline(t *testing.T) {
	sent, l := time.Now(), granted(time.Hour)
	l.MayOutlive = true
	if timer := newLeaseTimer(l, ttl, sent, sent); !timer.stopAt().Equal(sent.Add(time.Hour)) {
		t.Errorf("the job stops after %v", timer.stopAt().Sub(sent))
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
	timer.renew(start.Add(30 * time.Second))
	if end, next := timer.end.Sub(start), timer.nextHeartbeat.Sub(start); end != time.Minute || next != 35*time.Second {
		t.Errorf("end %v, next heartbeat %v", end, next)
	}
}
