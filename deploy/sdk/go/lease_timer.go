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
	// latestStart leaves a job a quarter of the lease that the last heartbeat has asked for.
	latestStart time.Time
}

// newLeaseTimer returns the timer of a lease that was requested for ttl at the time sent, and received at received.
func newLeaseTimer(l *lease, ttl time.Duration, sent, received time.Time) leaseTimer {
	left := min(max(l.Deadline.Sub(l.StartedAt), 0), longestLease)
	timer := leaseTimer{setting: ttl, received: received, mayOutlive: l.MayOutlive, deadline: received.Add(left)}
	timer.renew(sent, 0)
	return timer
}

// ttlAt returns the duration that a heartbeat asks for at this time. Any goroutine can call it.
func (t *leaseTimer) ttlAt(now time.Time) time.Duration {
	return ttlAtAge(t.setting, now.Sub(t.received))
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
	t.latestStart = t.end.Add(-t.end.Sub(sent) / 4)
	t.nextHeartbeat = sent.Add(t.ttl / 3)
	if t.setting == AutoTTL {
		t.nextHeartbeat = sent.Add(t.ttl / 6)
	}
}

// stopAt returns when the job must stop: at the end of the lease, or at the deadline if the job may outlive its lease.
func (t *leaseTimer) stopAt() time.Time {
	if t.mayOutlive {
		return t.deadline
	}
	return t.end
}

// nextCheck returns when the next heartbeat is due. If the job must stop before that, its deadline is reached.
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
