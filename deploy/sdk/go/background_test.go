package campanile_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

// A recorder is a log handler that keeps the attributes of each record, with its level and message.
type recorder struct {
	slog.Handler
	mutex   sync.Mutex
	records []map[string]any
}

func record(client *campanile.Client) *recorder {
	r := &recorder{Handler: slog.Default().Handler()}
	client.Logger = slog.New(r)
	return r
}

func (r *recorder) Handle(_ context.Context, record slog.Record) error {
	fields := map[string]any{"level": record.Level, "message": record.Message}
	record.Attrs(func(attr slog.Attr) bool {
		fields[attr.Key] = attr.Value.Any()
		return true
	})
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.records = append(r.records, fields)
	return nil
}

func (r *recorder) at(level slog.Level) []map[string]any {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.DeleteFunc(slices.Clone(r.records), func(fields map[string]any) bool { return fields["level"] != level })
}

func TestUnexpectedErrorsAndPanicsAreLoggedAsErrors(t *testing.T) {
	t.Parallel()
	app := &campanile.App{Name: "shop", Client: startNode(t).Client, Concurrency: 1}
	logs, full := record(app.Client), errors.New("the disk is full")
	options := campanile.TaskOptions{Retry: campanile.Retry{MaxAttempts: 1}}
	fail := app.Task("fail", options, func(_ context.Context, job *campanile.Job) error {
		if job.Timer == "panic" {
			panic("no such order")
		}
		return map[string]error{
			"error": full, "permanent": campanile.Permanent(full), "retry": campanile.RetryAfter(full, time.Hour),
		}[job.Timer]
	})
	run(t, app)
	for i, key := range []string{"permanent", "retry", "error", "panic"} {
		must(fail.Later(context.Background(), 0, campanile.TimerOptions{Key: key}))
		eventually(t, key, func() bool {
			return len(slices.DeleteFunc(logs.at(slog.LevelWarn), func(r map[string]any) bool { return r["outcome"] == nil })) > i
		})
	}
	got := logs.at(slog.LevelError)
	if len(got) != 2 || got[0]["error"] != full || !strings.Contains(fmt.Sprint(got[1]["stack"]), "background_test.go") {
		t.Error(got)
	}
}

// revocable returns an application whose token is in a file. A node rejects the token "old" while isRevoked is true.
func revocable(t *testing.T, isRevoked *atomic.Bool) (app *campanile.App, file string, runs *atomic.Int64) {
	file, runs = filepath.Join(t.TempDir(), "token"), &atomic.Int64{}
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	app = &campanile.App{Name: "shop", IgnoreSignals: true}
	app.Client = intercepted(startNode(t), func(r *http.Request) *http.Response {
		if isRevoked.Load() && r.Header.Get("Authorization") == "Bearer old" && strings.HasPrefix(r.URL.Path, "/v1/") {
			return respond(401, `{"code": "unauthorized", "detail": "the token is not valid"}`)
		}
		r.Header.Del("Authorization")
		return nil
	})
	t.Setenv("CAMPANILE_TOKEN_FILE", file)
	app.SetClaimInterval(50 * time.Millisecond)
	app.Handle(campanile.Schedule{Name: "tick", Every: time.Second}, func(context.Context, *campanile.Job) error {
		runs.Add(1)
		return nil
	})
	return app, file, runs
}

func TestWaitForTokenSurvivesAFileThatIsReplacedLate(t *testing.T) {
	var isRevoked atomic.Bool
	app, file, runs := revocable(t, &isRevoked)
	app.WaitForToken = true
	logs := record(app.Client)
	run(t, app)
	reaches(t, app, campanile.Ready)
	isRevoked.Store(true)
	reaches(t, app, campanile.Unreachable)
	before := runs.Load()
	if err := os.WriteFile(file, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	reaches(t, app, campanile.Ready)
	eventually(t, "further runs", func() bool { return runs.Load() > before+1 })
	if got := logs.at(slog.LevelError); len(got) != 1 {
		t.Error(got)
	}
}

func TestRejectedTokenEndsRunByDefaultAndAtTheStart(t *testing.T) {
	var isRevoked atomic.Bool
	app, _, _ := revocable(t, &isRevoked)
	logs, ended := record(app.Client), make(chan error)
	go func() { ended <- app.Run(context.Background()) }()
	reaches(t, app, campanile.Ready)
	isRevoked.Store(true)
	err := receive(t, ended)
	if got := logs.at(slog.LevelError); err == nil || len(got) != 1 || got[0]["error"] != err {
		t.Error(err, got)
	}
	app.WaitForToken = true
	go func() { ended <- app.Run(context.Background()) }()
	if err := receive(t, ended); !strings.Contains(fmt.Sprint(err), "unauthorized") {
		t.Error(err)
	}
}

func TestLongNamesMoveIntoTheBody(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ jobs, limit, refusals int }{{100, 8192, 0}, {20, 1024, 1}} {
		var refusals atomic.Int64
		app := &campanile.App{Name: "shop"}
		app.Client = intercepted(startNode(t), func(r *http.Request) *http.Response {
			if len(r.URL.RequestURI()) <= test.limit {
				return nil
			}
			refusals.Add(1)
			return respond(414, "<html>")
		})
		for i := range test.jobs {
			app.Handle(campanile.Schedule{Name: fmt.Sprintf("billing/%063d", i), Cron: "0 0 29 2 *"}, nothing)
		}
		run(t, app)
		reaches(t, app, campanile.Ready)
		if refusals.Load() != int64(test.refusals) {
			t.Error(test, refusals.Load())
		}
		err := app.Client.Do(context.Background(), http.MethodGet, "/"+strings.Repeat("x", test.limit), nil, nil)
		if !strings.Contains(fmt.Sprint(err), "large_client_header_buffers") {
			t.Error(err)
		}
	}
}

func TestTestModeRefusesTheNamesThatANodeRefuses(t *testing.T) {
	t.Parallel()
	onNode, inMemory := &campanile.App{Name: "shop", Client: startNode(t).Client}, &campanile.App{Name: "shop"}
	report := onNode.Task("report", campanile.TaskOptions{}, nothing)
	campaniletest.New(t, inMemory)
	for _, name := range []string{
		"report-42", "a@example.com", "report 42", "ä", "a b/c", "a/b/c", "...", strings.Repeat("x", 200), strings.Repeat("x", 201),
	} {
		schedule := campanile.Schedule{Name: name, Cron: "0 7 * * *"}
		_, want := onNode.Schedules().Put(context.Background(), report, schedule)
		if _, got := inMemory.Schedules().Put(context.Background(), report, schedule); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v instead of %v", name, got, want)
		}
	}
}
