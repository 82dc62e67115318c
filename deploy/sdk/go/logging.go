package campanile

import (
	"context"
	"log/slog"
	"slices"
)

// jobKey is the key of the job in the context of its function.
type jobKey struct{}

// Logger returns a logger that adds lines of text to the output of the job, from the level Info on.
func (j *Job) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(j, nil))
}

// NewLogHandler returns a handler that passes records to next, and also adds those of a job to its output. It finds the
// job in the context, so log with functions such as [slog.InfoContext]. The output gets the level Info and above, and
// the lower levels that next accepts.
//
//	slog.SetDefault(slog.New(campanile.NewLogHandler(slog.NewTextHandler(os.Stderr, nil))))
//
// Do not make the initial handler of [slog.Default] the next one of a new default: the package slog then deadlocks.
func NewLogHandler(next slog.Handler) slog.Handler {
	return logHandler{next: next}
}

type logHandler struct {
	next slog.Handler
	// steps repeat the calls of WithAttrs and WithGroup on the handler of a job.
	steps []func(slog.Handler) slog.Handler
}

func (h logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level) || level >= slog.LevelInfo && ctx.Value(jobKey{}) != nil
}

func (h logHandler) Handle(ctx context.Context, record slog.Record) error {
	if job, ok := ctx.Value(jobKey{}).(*Job); ok {
		own := job.Logger().Handler()
		for _, step := range h.steps {
			own = step(own)
		}
		// A write to the output never fails.
		_ = own.Handle(ctx, record)
	}
	if !h.next.Enabled(ctx, record.Level) {
		return nil
	}
	return h.next.Handle(ctx, record)
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.with(func(inner slog.Handler) slog.Handler { return inner.WithAttrs(slices.Clone(attrs)) })
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return h.with(func(inner slog.Handler) slog.Handler { return inner.WithGroup(name) })
}

func (h logHandler) with(step func(slog.Handler) slog.Handler) slog.Handler {
	return logHandler{next: step(h.next), steps: append(slices.Clip(h.steps), step)}
}
