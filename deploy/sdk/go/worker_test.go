package campanile

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// appWithNode returns an application with one job, whose requests for leases and batches of reports go to a fake node.
func appWithNode(t *testing.T, concurrency int, job Handler, node http.HandlerFunc) *App {
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/queues/") && r.Method == http.MethodPost {
			node(w, r)
		} else {
			http.NotFound(w, r)
		}
	})
	client := &Client{Endpoints: []string{endpoint}, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	app := &App{Name: "shop", Client: client, Concurrency: concurrency, TTL: time.Hour}
	app.Handle(Schedule{Name: "team/job"}, job)
	return app
}

// work runs an application until the test ends.
func work(t *testing.T, app *App) {
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- app.Work(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}

func doNothing(context.Context, *Job) error { return nil }

func TestRequestWaitsForEachHundredSlotsAndEveryLeaseStarts(t *testing.T) {
	t.Parallel()
	const concurrency = 300
	var keys sync.Map
	var asked, started atomic.Int64
	isDue, mayEnd := make(chan struct{}), make(chan struct{})
	defer close(mayEnd)
	job := func(context.Context, *Job) error {
		started.Add(1)
		<-mayEnd
		return nil
	}
	work(t, appWithNode(t, concurrency, job, func(w http.ResponseWriter, r *http.Request) {
		var request leaseRequest
		json.NewDecoder(r.Body).Decode(&request)
		if _, isRepeated := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), true); !isRepeated {
			asked.Add(int64(request.Max))
		}
		select {
		case <-mayEnd:
		case <-isDue:
		}
		select {
		case <-mayEnd:
		default:
			const lease = `{"lease": "lse_1", "schedule": "team/job", "deadline": "9999-01-01T00:00:00Z"}`
			fmt.Fprint(w, "[", strings.Repeat(lease+",", request.Max-1), lease, "]")
		}
	}))
	Eventually(t, "unanswered requests ask for all slots", func() bool { return asked.Load() == concurrency })
	close(isDue)
	Eventually(t, "all jobs run", func() bool { return started.Load() >= concurrency })
	if asked.Load() != concurrency {
		t.Error(asked.Load())
	}
}

func TestRequestsThatAreRefusedTogetherFallBackOnce(t *testing.T) {
	t.Parallel()
	const polls = 3
	var refused, accepted atomic.Int64
	together := make(chan struct{})
	work(t, appWithNode(t, polls*maxLeases, doNothing, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		switch query := r.URL.Query(); {
		case strings.Contains(r.URL.RawQuery, "namespace=default"):
			if refused.Add(1) == polls {
				close(together)
			}
			select {
			case <-together:
			case <-r.Context().Done():
			}
			http.Error(w, `{"code": "forbidden"}`, http.StatusForbidden)
		case query.Get("namespace") == "team":
			accepted.Add(1)
		default:
			t.Error(query)
		}
	}))
	Eventually(t, "all requests are accepted", func() bool { return accepted.Load() >= polls })
}

func TestEachRequestForAPausedQueueIsRepeatedOnceASecond(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	began := time.Now()
	work(t, appWithNode(t, 2*maxLeases, doNothing, func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	// The first request is repeated immediately, so the fourth is the first that follows a pause.
	Eventually(t, "four requests", func() bool { return requests.Load() >= 4 })
	if took := time.Since(began); took < idleWait {
		t.Error(took)
	}
}

func TestSeveralRequestsEndBeforeTheirLeasesNeedAHeartbeat(t *testing.T) {
	for concurrency, want := range map[int]time.Duration{100: 20 * time.Second, 101: 15 * time.Second} {
		if got := (&worker{concurrency: concurrency, ttl: defaultTTL}).wait(); got != want {
			t.Error(concurrency, got)
		}
	}
}

func TestReportsWaitForJobsThatAreAboutToStart(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	var batchSize atomic.Int64
	w := appWithNode(t, 3, doNothing, func(_ http.ResponseWriter, r *http.Request) {
		var batch struct{ Reports []settleRequest }
		json.NewDecoder(r.Body).Decode(&batch)
		batchSize.Store(int64(len(batch.Reports)))
	}).worker("shop", ctx)
	w.countStarting(ctx, 1)
	for count := 1; count <= 2; count++ {
		go w.settleTogether(ctx, &lease{}, settleRequest{}, time.Now().Add(time.Hour))
		Eventually(t, "the report waits", func() bool {
			w.reports.mutex.Lock()
			defer w.reports.mutex.Unlock()
			return len(w.reports.waiting) == count && w.reports.senders.count == 0
		})
	}
	w.countStarting(ctx, -1)
	Eventually(t, "one request with both reports", func() bool { return batchSize.Load() == 2 })
}

func TestWorkerAsksAgainWithoutAPause(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	work(t, appWithNode(t, 1, doNothing, func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Prefer"); got != "include-owned, ask-again, process="+processID() {
			t.Error(got)
		}
		requests.Add(1)
		w.Header().Set("Preference-Applied", "ask-again")
		fmt.Fprint(w, "[]")
	}))
	// With a pause after each, these would take longer than await waits.
	Eventually(t, "50 requests", func() bool { return requests.Load() >= 50 })
}

func TestSharedNameIsLoggedOnceEachTimeItAppears(t *testing.T) {
	var isShared atomic.Bool
	app := appWithNode(t, 1, doNothing, func(w http.ResponseWriter, _ *http.Request) {
		if isShared.Load() {
			w.Header().Set("Campanile-Shared-Name", "true")
		}
	})
	var log strings.Builder
	app.Client.Logger = slog.New(slog.NewTextHandler(&log, nil))
	w := app.worker("shop", context.Background())
	for _, shared := range []bool{false, true, true, false, true} {
		isShared.Store(shared)
		w.poll(context.Background(), 1, 0)
	}
	if strings.Count(log.String(), "same name") != 2 {
		t.Error(log.String())
	}
}

func TestAutomaticTTLAsksForAShortLeaseAndWaitsLong(t *testing.T) {
	var asked atomic.Pointer[leaseRequest]
	app := appWithNode(t, 1, doNothing, func(_ http.ResponseWriter, r *http.Request) {
		var request leaseRequest
		json.NewDecoder(r.Body).Decode(&request)
		asked.Store(&request)
	})
	app.TTL = AutoTTL
	w := app.worker("shop", context.Background())
	w.poll(context.Background(), 1, w.wait())
	if got := asked.Load(); got.TTL != "6s0ms" || got.Wait != "20s0ms" {
		t.Error(got)
	}
}

func TestAJobIsToldItsLastSuccessAndTimeZone(t *testing.T) {
	t.Parallel()
	for fields, want := range map[string]string{
		``: "0001-01-01 UTC",
		`, "last_success": "2025-12-31T00:00:00Z", "time_zone": "Asia/Tokyo"`: "2025-12-31 Asia/Tokyo",
	} {
		var isLeased atomic.Bool
		var got atomic.Value
		handler := func(_ context.Context, job *Job) error {
			got.Store(job.LastSuccess.Format(time.DateOnly) + " " + job.TimeZone)
			return nil
		}
		app := appWithNode(t, 1, handler, nil)
		app.Client.Endpoints[0] = serve(t, func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/lease") {
				http.Error(w, `{"code": "not_found"}`, http.StatusNotFound)
			} else if isLeased.Swap(true) {
				fmt.Fprint(w, "[]")
			} else {
				fmt.Fprintf(w, `[{"lease": "lse_1", "schedule": "team/job", "deadline": "9999-01-01T00:00:00Z"%s}]`, fields)
			}
		})
		work(t, app)
		Eventually(t, "the job runs", func() bool { return got.Load() != nil })
		if got.Load() != want {
			t.Errorf("%v, not %v", got.Load(), want)
		}
	}
}
