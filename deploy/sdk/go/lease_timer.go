package campanile

import "time"

// longestLease is longer than any lease or deadline. It is small enough to add to any time.
const longestLease = 366 * 24 * time.Hour

// A leaseTimer tracks the end of a lease with the monotonic clock of this process. No wall clock has to be correct.
//
// The duration of the lease counts from before the request, so the timer never ends after the real lease. The deadline
// counts from the response: no other attempt follows it, and a node can wait for work longer than the time until it.
type leaseTimer struct {
	ttl           time.Duration
	mayOutlive    bool
	end           time.Time
	deadline      time.Time
	nextHeartbeat time.Time
}

// newLeaseTimer returns the timer of a lease that was requested for ttl at the time sent, and received at received.
func newLeaseTimer(l *lease, ttl time.Duration, sent, received time.Time) leaseTimer {
	left := min(max(l.Deadline.Sub(l.StartedAt), 0), longestLease)
	timer := leaseTimer{ttl: ttl, mayOutlive: l.MayOutlive, deadline: received.Add(left)}
	timer.renew(sent)
	return timer
}

// renew extends the lease after a successful heartbeat that was sent at the time sent.
func (t *leaseTimer) renew(sent time.Time) {
	t.end = earlier(sent.Add(t.ttl), t.deadline)
	t.nextHeartbeat = sent.Add(t.ttl / 3)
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

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
