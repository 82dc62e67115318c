package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	timers = "/v1/schedules/default/remind/timers"
	// The SDKs send batches of this size, and this many at once.
	batchSize, batchesInFlight = 400, 4
)

// campanile sends the requests that the SDKs send.
type campanile struct {
	binary string
	http   *http.Client
	api    [3]string
	leads  atomic.Int32
	// isPrepared is true once the schedule for the timers exists.
	isPrepared bool
}

type lease struct {
	Lease, Firing string
	ScheduledAt   time.Time `json:"scheduled_at"`
	Payload       struct{ ID int }
}

func newCampanile(binary string) *campanile {
	transport := &http.Transport{MaxIdleConnsPerHost: 2 * callers}
	return &campanile{binary: binary, http: &http.Client{Timeout: 2 * time.Minute, Transport: transport}}
}

func (s *campanile) name() string { return "Campanile" }

func (s *campanile) close() { s.http.CloseIdleConnections() }

func (s *campanile) command(c *cluster, node int) *exec.Cmd {
	s.api = c.api
	must(os.WriteFile(c.path(node, ".toml"), fmt.Appendf(nil, `data_dir = %q
api = { listen = %q, rate_limit = 0 }
peer.listen = %q
cluster.peers = [%q, %q, %q]
egress.allow = ["127.0.0.0/8"]
timers = { max_size = "2GiB", max_namespace_size = "2GiB" }
`, c.path(node, ""), c.api[node], c.peer[node], c.peer[0], c.peer[1], c.peer[2]), 0o600))
	return exec.Command(s.binary, "serve", "--config", c.path(node, ".toml"))
}

func (s *campanile) call(node int, method, path, body string, answer any) error {
	request, err := http.NewRequest(method, "http://"+s.api[node]+path, strings.NewReader(body))
	must(err)
	request.Header.Set("Content-Type", "application/json")
	// A repeated PUT has the same result without a key.
	if method == "POST" {
		request.Header.Set("Idempotency-Key", rand.Text())
	}
	response, err := s.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err == nil && response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %.300s", method, path, text)
	case err == nil && answer != nil:
		return json.Unmarshal(text, answer)
	}
	return err
}

func (s *campanile) onLeader(method, path, body string) error {
	return s.call(int(s.leads.Load()), method, path, body, nil)
}

func (s *campanile) leader() int {
	for node := range s.api {
		var status struct{ Leader, Node int }
		if s.call(node, "GET", "/v1/cluster", "", &status) == nil && status.Leader == status.Node {
			s.leads.Store(int32(node))
			return node
		}
	}
	return -1
}

func (s *campanile) write(*cluster) error {
	if s.leader() < 0 {
		return errors.New("no leader")
	}
	if !s.isPrepared {
		const definition = `{"specs":[],"target":{"queue":{"name":"q","handler":"remind"}}}`
		if err := s.onLeader("PUT", "/v1/schedules/default/remind", definition); err != nil {
			return err
		}
		s.isPrepared = true
	}
	return s.set(-1, inAMonth(0))
}

func (s *campanile) isReady(node int) bool { return s.call(node, "GET", "/readyz", "", nil) == nil }

// timersOn returns the number of timers that a node has.
func (s *campanile) timersOn(node int) int {
	var schedule struct{ Status struct{ Timers int } }
	s.call(node, "GET", "/v1/schedules/default/remind?consistency=stale", "", &schedule)
	return schedule.Status.Timers
}

func timerFields(id int, at time.Time) string {
	return `"at":"` + at.UTC().Format(time.RFC3339) + `","payload":` + payload(id)
}

func (s *campanile) set(id int, at time.Time) error {
	return s.onLeader("PUT", fmt.Sprintf("%s/%d", timers, id), "{"+timerFields(id, at)+"}")
}

func (s *campanile) setEach(first, last int) error { return setEach(first, last, s.set) }

// inBatches calls do with the first and the last number of each batch.
func inBatches(first, last int, do func(first, last int) error) error {
	return inParallel(batchesInFlight, 0, (last-first)/batchSize, func(batch int) error {
		from := first + batch*batchSize
		return do(from, min(from+batchSize-1, last))
	})
}

func (s *campanile) setAll(first, last int, at func(int) time.Time) error {
	return s.setAllOf(timers, first, last, at)
}

func (s *campanile) setAllOf(path string, first, last int, at func(int) time.Time) error {
	return inBatches(first, last, func(first, last int) error {
		var set []string
		for id := first; id <= last; id++ {
			set = append(set, fmt.Sprintf(`{"key":"%d",%s}`, id, timerFields(id, at(id))))
		}
		return s.onLeader("POST", path, `{"set":[`+strings.Join(set, ",")+`]}`)
	})
}

func (s *campanile) flood(first, last int) error {
	const schedule = "/v1/schedules/b/flood"
	if first == 0 {
		must(s.onLeader("PUT", schedule, `{"specs":[],"target":{"queue":{"name":"b"}}}`))
	}
	return s.setAllOf(schedule+"/timers", first, last, inAMonth)
}

func (s *campanile) schedule(id int, cron string) error {
	definition := `{"specs":[{"cron":"` + cron + `"}],"target":{"queue":{"name":"q","handler":"remind"}},"payload":` + payload(id) + "}"
	return s.onLeader("PUT", fmt.Sprintf("/v1/schedules/default/job-%d", id), definition)
}

func (s *campanile) consume(ctx context.Context, received func(delivery), settled func()) {
	s.work(ctx, func(lease lease) { received(delivery{lease.Payload.ID, lease.Firing, time.Now()}) }, settled)
}

// recordDelays starts the workers. It returns a function that takes the delays of their jobs so far, in milliseconds.
func (s *campanile) recordDelays(ctx context.Context) func() []float64 {
	var lock sync.Mutex
	var delays []float64
	s.work(ctx, func(lease lease) {
		lock.Lock()
		defer lock.Unlock()
		delays = append(delays, time.Since(lease.ScheduledAt).Seconds()*1000)
	}, func() {})
	return func() (taken []float64) {
		lock.Lock()
		defer lock.Unlock()
		taken, delays = delays, nil
		return taken
	}
}

// confirm calls settled for each started job that has ended in the cluster. An SDK does not tell when its report is
// confirmed. The cluster is asked only while no job starts, so that the question does not delay one.
func (s *campanile) confirm(ctx context.Context, started *atomic.Int64, settled func()) {
	for confirmed := int64(0); ctx.Err() == nil; {
		before := started.Load()
		time.Sleep(20 * time.Millisecond)
		if before == confirmed || before != started.Load() {
			continue
		}
		var schedule struct{ Status struct{ Running int64 } }
		if s.call(int(s.leads.Load()), "GET", "/v1/schedules/default/remind?consistency=stale", "", &schedule) == nil {
			for ; confirmed < before-schedule.Status.Running; confirmed++ {
				settled()
			}
		}
	}
}

// endpoints returns the URLs of the nodes. A client stays with the first that answers, which here is the leader.
func (s *campanile) endpoints() (urls []string) {
	for next := range s.api {
		urls = append(urls, "http://"+s.api[(int(s.leads.Load())+next)%len(s.api)])
	}
	return urls
}

// work starts the workers. Each reports its leases with the request that takes the next ones, and waits only if it has none.
func (s *campanile) work(ctx context.Context, received func(lease), settled func()) {
	for worker := range workers {
		go func() {
			node := int(s.leads.Load())
			asks := fmt.Sprintf(`"worker":"w%d","max":%d,"ttl":"5s"`, worker, fetched)
			var reports []string
			for ctx.Err() == nil {
				var answer struct {
					Settled []struct{}
					Leases  []lease
				}
				var err error
				if len(reports) == 0 {
					err = s.call(node, "POST", "/v1/queues/q/lease?handler=remind", "{"+asks+`,"wait":"2s"}`, &answer.Leases)
				} else {
					body := `{"reports":[` + strings.Join(reports, ",") + `],"lease":{` + asks + "}}"
					err = s.call(node, "POST", "/v1/queues/q/settle?handler=remind", body, &answer)
				}
				if err != nil {
					node = (node + 1) % len(s.api)
					time.Sleep(20 * time.Millisecond)
					continue
				}
				for range answer.Settled {
					settled()
				}
				reports = reports[:0]
				for _, lease := range answer.Leases {
					received(lease)
					reports = append(reports, `{"lease":"`+lease.Lease+`","outcome":"succeeded"}`)
				}
			}
		}()
	}
}
