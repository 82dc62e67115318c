package campanile_test

import (
	"context"
	"testing"

	"example.com/campanile"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

func TestJobsContinueTheTraceOfTheirCaller(t *testing.T) {
	t.Parallel()
	client := startNode(t).Client
	app := &campanile.App{Name: "shop", Client: client, Traceparent: func(context.Context) string { return traceparent }}
	continues := make(chan bool, 1)
	remind := app.Task("remind", campanile.TaskOptions{}, func(_ context.Context, job *campanile.Job) error {
		continues <- job.InheritsTrace && job.Traceparent == traceparent
		return nil
	})
	start(t, app)

	ctx := context.Background()
	later := func() { must(remind.Later(ctx, 0, campanile.TimerOptions{Payload: "}"})) }
	for name, call := range map[string]func(){
		"Later":     later,
		"LaterMany": func() { must(remind.LaterMany(ctx, make([]campanile.NewTimer, 1))) },
		"Trigger":   func() { must(app.Schedules().Trigger(ctx, "remind", nil)) },
	} {
		if call(); !receive(t, continues) {
			t.Error(name, "loses the trace")
		}
	}
}
