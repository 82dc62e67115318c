package campanile

import "time"

// AutoTTL is a value for [App.TTL]. A lease then lasts as long as its job has already run, but at least 6 and at most 60
// seconds. So a short job starts again soon after its process has died, and a long one survives a longer outage.
const AutoTTL time.Duration = -2

const (
	// longestLease is longer than any lease or deadline. It is small enough to add to any time.
	longestLease = 366 * 24 * time.Hour
	// minAutoTTL leaves a worker enough time to move from a failed node to another one.
	minAutoTTL = 6 * time.Second
	maxAutoTTL = time.Minute
	// maxNotice is the most by which a job is stopped before its deadline: ten seconds for the job to end, and one for
	// its report.
	maxNotice = 11 * time.Second
)

// ttlAtAge returns the duration to ask for when a job has run this long. setting is a duration or [AutoTTL].
func ttlAtAge(setting, age time.Duration) time.Duration {
	if setting != AutoTTL {
		return setting
	}
	return min(max(age.Truncate(time.Second), minAutoTTL), maxAutoTTL)
}

// A leaseTimer tracks the end of a lease in the times of a [leaseClock]. No wall clock has to be correct.
//
// The duration of the lease counts from before the request, so the timer never ends after the real lease. The deadline
// counts from the response: no other attempt follows it, and a node can wait for work longer than the time until it.
type leaseTimer struct {
	// setting is a duration or [AutoTTL].
	setting  time.Duration
	received time.Time
	// ttl is that of the last request that has succeeded, because only that one is known to have extended the lease.
	ttl           time.Duration
	mayOutlive    bool
	end           time.Time
	deadline      time.Time
	nextHeartbeat time.Time
	// cutoff is when every job must stop, so that its report arrives before the deadline.
	cutoff time.Time
	// latestStart leaves a job a quarter of the lease that the last heartbeat has asked for. It is never after the cutoff.
	latestStart time.Time
}

// newLeaseTimer returns the timer of a lease that was requested for ttl at the time sent, and received at received.
func newLeaseTimer(l *lease, ttl time.Duration, sent, received time.Time) leaseTimer {
	left := min(max(l.Deadline.Sub(l.StartedAt), 0), longestLease)
	timer := leaseTimer{setting: ttl, received: received, mayOutlive: l.MayOutlive, deadline: received.Add(left)}
	timer.cutoff = timer.deadline.Add(-min(maxNotice, left/10).Truncate(time.Millisecond))
	timer.renew(sent, 0)
	return timer
}

// ttlAt returns the duration that a heartbeat asks for at this time. Any goroutine can call it.
func (t *leaseTimer) ttlAt(now time.Time) time.Duration {
	ttl := ttlAtAge(t.setting, now.Sub(t.received))
	notice := t.deadline.Sub(t.cutoff)
	if now.Before(t.cutoff.Add(-notice)) {
		return ttl
	}
	// Heartbeats end at the cutoff, so the last ones must extend even a short lease to the deadline.
	return max(ttl, 2*notice)
}

// heartbeatLimit returns the time limit for one node to respond to a heartbeat. At first it leaves time for other nodes.
func heartbeatLimit(ttl time.Duration) *tryLimit {
	return &tryLimit{current: min(max(ttl/6, minTryTimeout), defaultTimeout), longest: min(ttl/2, defaultTimeout)}
}

// renew extends the lease after a heartbeat from the time sent, whose successful try began after a delay.
func (t *leaseTimer) renew(sent time.Time, delay time.Duration) {
	t.ttl = t.ttlAt(sent)
	sent = sent.Add(delay)
	t.end = earlier(sent.Add(t.ttl), t.deadline)
	t.latestStart = earlier(t.end.Add(-t.end.Sub(sent)/4), t.cutoff)
	t.nextHeartbeat = sent.Add(t.ttl / 3)
	if t.setting == AutoTTL {
		t.nextHeartbeat = sent.Add(t.ttl / 6)
	}
}

// stopAt returns when the job must stop: at the cutoff, or at an earlier end of a lease that it may not outlive.
func (t *leaseTimer) stopAt() time.Time {
	if t.mayOutlive {
		return t.cutoff
	}
	return earlier(t.end, t.cutoff)
}

// nextCheck returns when the next heartbeat is due. If the job must stop before that, its cutoff is reached.
func (t *leaseTimer) nextCheck() time.Time {
	return earlier(t.nextHeartbeat, t.stopAt())
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
