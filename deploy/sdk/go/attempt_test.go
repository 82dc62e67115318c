package campanile

import (
	"context"
	"encoding/json"
	"io/fs"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOutcomeOfAJobThatReturnsNilDependsOnWhyItWasStopped(t *testing.T) {
	for _, test := range []struct {
		name string
		// status and body answer the request that waits for a cancellation.
		status int
		body   string
		// isLate rejects each success, as if no node answered before the end of the lease.
		isLate bool
		want   string
	}{
		{"not stopped", 404, `{"code": "not_found"}`, false, "succeeded"},
		{"lease lost", 409, `{"code": "lease_lost"}`, false, "cancelled"},
		{"replaced", 200, `{"stop": true}`, false, "succeeded"},
		{"replaced, and late", 200, `{"stop": true}`, true, "cancelled"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			outcomes := make(chan string, 1)
			client := &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, r *http.Request) {
				var report settleRequest
				json.NewDecoder(r.Body).Decode(&report)
				switch {
				case r.Method == http.MethodGet:
					w.WriteHeader(test.status)
					w.Write([]byte(test.body))
				case strings.HasPrefix(r.URL.Path, "/v1/queues/"):
					w.WriteHeader(404)
				case test.isLate && report.Outcome == "succeeded":
					w.WriteHeader(503)
				case strings.HasSuffix(r.URL.Path, "/settle"):
					outcomes <- report.Outcome
				}
			})}}
			l := granted(time.Hour)
			l.MayOutlive = true
			w := &worker{namespaces: &servedNamespaces{}, client: client, ttl: 3 * time.Second, drained: context.Background(), handlers: handlers{
				l.Schedule: func(ctx context.Context, _ *Job) error {
					sleep(ctx, 3*time.Second)
					return nil
				},
			}}
			w.handle(context.Background(), l, time.Now())
			if got := <-outcomes; got != test.want {
				t.Error(got)
			}
		})
	}
}

func TestNoErrorOfAHandlerCrashesTheWorker(t *testing.T) {
	for name, test := range map[string]struct {
		err  error
		want string
	}{
		"Permanent of nil":  {Permanent(nil), "succeeded"},
		"RetryAfter of nil": {RetryAfter(nil, time.Second), "succeeded"},
		"a nil pointer":     {(*fs.PathError)(nil), "retry"},
	} {
		var app App
		app.Handle(Schedule{Name: "job"}, func(context.Context, *Job) error { return test.err })
		if got := app.Call(context.Background(), &Job{Schedule: "default/job"}); got.Outcome != test.want {
			t.Errorf("%s: %s, %v", name, got.Outcome, got.Err)
		}
	}
}

func TestJobWithoutAFunctionIsRefusedAlone(t *testing.T) {
	var accepted atomic.Pointer[settleRequest]
	client := &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, r *http.Request) {
		var report settleRequest
		json.NewDecoder(r.Body).Decode(&report)
		switch {
		case strings.HasPrefix(r.URL.Path, "/v1/queues/"):
			t.Error("the refusal is in a batch")
		case strings.HasSuffix(r.URL.Path, "/settle"):
			accepted.Store(&report)
		}
	})}}
	w := &worker{namespaces: &servedNamespaces{}, client: client, ttl: time.Hour, drained: context.Background()}
	w.handle(context.Background(), granted(time.Hour), time.Now())
	report := accepted.Load()
	if report == nil || !report.Refused || report.Outcome != "retry" || !strings.Contains(report.Error, "no function") {
		t.Error(report)
	}
}
