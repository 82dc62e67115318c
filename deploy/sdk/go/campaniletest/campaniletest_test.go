package campaniletest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"example.com/campanile"
	"example.com/campanile/campaniletest"
)

func TestAdvanceRunsTheTimersThatAreDueInOrder(t *testing.T) {
	ctx, app := context.Background(), &campanile.App{Name: "shop"}
	var remind *campanile.Task
	remind = app.Task("remind", campanile.TaskOptions{Payload: "usual"}, campanile.WithResult(
		func(ctx context.Context, job *campanile.Job, text string) (string, error) {
			if job.Timer != "first" {
				return text, nil
			}
			return remind.Later(ctx, 2*time.Minute, campanile.TimerOptions{Key: "chained"})
		}))
	cluster := campaniletest.New(t, app)
	start := cluster.Now()
	_, err := remind.LaterMany(ctx, []campanile.NewTimer{
		{Key: "late", Delay: time.Hour}, {Key: "second", At: start.Add(20 * time.Minute), Payload: "own"},
		{Key: "first", Delay: time.Minute}, {Key: "cancelled"},
	})
	_, keepErr := remind.Later(ctx, 0, campanile.TimerOptions{Key: "late", IfAbsent: true})
	waited, cancelErr := remind.Cancel(ctx, "cancelled")
	if err := errors.Join(err, keepErr, cancelErr); err != nil || !waited {
		t.Fatal(waited, err)
	}
	got := ""
	for _, result := range cluster.Advance(20 * time.Minute) {
		got += fmt.Sprint(result.Job.ScheduledAt.Sub(start), " ", result.Outcome, " ", result.Output)
	}
	if got != "1m0s succeeded chained\n3m0s succeeded usual\n20m0s succeeded own\n" {
		t.Error(got)
	}
	late, err := remind.Get(ctx, "late")
	if left := cluster.Timers(remind); err != nil || len(left) != 1 || late.At.Sub(cluster.Now()) != 40*time.Minute {
		t.Error(left, late, err)
	}
}

func TestRunReturnsTheOutcomeAndWhatTheJobHasLogged(t *testing.T) {
	log := slog.New(campanile.NewLogHandler(slog.NewTextHandler(io.Discard, nil))).With("shop", 1).WithGroup("mail")
	app := &campanile.App{Name: "shop", Namespace: "eu"}
	app.Handle(campanile.Schedule{Name: "nightly", Cron: "@daily"}, func(ctx context.Context, job *campanile.Job) error {
		log.InfoContext(ctx, "sending", "to", "ada")
		log.DebugContext(ctx, "below the level")
		log.Info("of no job")
		job.Logger().Warn("no address")
		return campanile.Permanent(errors.New("for good"))
	})
	result := campaniletest.New(t, app).RunJob("nightly", nil)
	lines := strings.Split(strings.TrimSpace(result.Output), "\n")
	if result.Outcome != "failed" || len(lines) != 2 || !strings.HasSuffix(lines[0], "msg=sending shop=1 mail.to=ada") ||
		!strings.HasSuffix(lines[1], `level=WARN msg="no address"`) {
		t.Errorf("%+v", result)
	}
	if jobs := app.Jobs(); len(jobs) != 1 || jobs[0].Name != "eu/nightly" || jobs[0].IsTask() {
		t.Error(jobs)
	}
}

func TestSchedulesAreKeptInMemory(t *testing.T) {
	ctx, app := context.Background(), &campanile.App{Name: "shop"}
	report := app.Task("report", campanile.TaskOptions{}, func(context.Context, *campanile.Job) error { return nil })
	campaniletest.New(t, app)
	for _, name := range []string{"b", "a", "gone", "other"} {
		labels := map[string]string{"long": fmt.Sprint(len(name) > 4)}
		if _, err := app.Schedules().Create(ctx, report, campanile.Schedule{Name: name, Cron: "@daily", Labels: labels}); err != nil {
			t.Fatal(err)
		}
	}
	_, exists := app.Schedules().Create(ctx, report, campanile.Schedule{Name: "a", Cron: "@daily"})
	_, unsupported := app.Schedules().Resume(ctx, "a")
	if err := app.Schedules().Delete(ctx, "gone"); err != nil || exists == nil || unsupported == nil {
		t.Error(err, exists, unsupported)
	}
	all, err := campanile.Collect(app.Schedules().List(ctx, campanile.ListOptions{Labels: map[string]string{"long": "false"}}))
	if err != nil || len(all) != 2 || all[0].Name != "a" || all[1].Name != "b" {
		t.Error(all, err)
	}
}

func TestScheduleCannotFollowFromAnotherNamespaceOrWithOwnSettings(t *testing.T) {
	ctx, app := context.Background(), &campanile.App{Name: "shop"}
	report := app.Task("report", campanile.TaskOptions{}, func(context.Context, *campanile.Job) error { return nil })
	campaniletest.New(t, app)
	for want, schedule := range map[string]campanile.Schedule{
		"namespace of the task": {Name: "other/ada", Cron: "@daily", Follow: true},
		"own queue_limit":       {Name: "ada", Cron: "@daily", Follow: true, Extra: map[string]any{"queue_limit": 3}},
		"<nil>":                 {Name: "by-hand", Follow: true, Extra: map[string]any{"specs": []any{}}},
	} {
		if _, err := app.Schedules().Put(ctx, report, schedule); !strings.Contains(fmt.Sprint(err), want) {
			t.Error(want, err)
		}
	}
}

func TestAJobIsToldItsTimeZoneAndTheLastRunThatSucceededExceptForTimers(t *testing.T) {
	app := &campanile.App{Name: "shop"}
	handler := campanile.WithPayload(func(_ context.Context, _ *campanile.Job, fails bool) error {
		if fails {
			return errors.New("asked to fail")
		}
		return nil
	})
	task := app.Task("export", campanile.TaskOptions{}, handler)
	app.Handle(campanile.Schedule{Name: "nightly", Cron: "@daily", TimeZone: "Asia/Tokyo"}, handler)
	specs := []map[string]string{{"every": "1h"}, {"cron": "@daily", "time_zone": "Asia/Tokyo"}}
	app.Handle(campanile.Schedule{Name: "specs", Extra: map[string]any{"specs": specs}}, handler)
	cluster := campaniletest.New(t, app)
	start := cluster.Now()
	if job := cluster.Run(task, false).Job; !job.LastSuccess.IsZero() || job.TimeZone != "UTC" {
		t.Error(job.LastSuccess, job.TimeZone)
	}
	if _, err := task.Later(context.Background(), time.Minute, campanile.TimerOptions{}); err != nil {
		t.Fatal(err)
	}
	cluster.Advance(time.Hour)
	for i, want := range []time.Time{start, start, cluster.Now()} {
		if got := cluster.Run(task, i == 0).Job.LastSuccess; !got.Equal(want) {
			t.Errorf("run %d got %v, not %v", i, got, want)
		}
	}
	for _, name := range []string{"nightly", "specs"} {
		if job := cluster.RunJob(name, nil).Job; !job.LastSuccess.IsZero() || job.TimeZone != "Asia/Tokyo" {
			t.Error(name, job.LastSuccess, job.TimeZone)
		}
	}
}
