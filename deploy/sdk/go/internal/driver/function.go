package main

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"time"

	"example.com/campanile"
)

// A script is the payload that tells the function what to do.
type script struct {
	Log             *string
	Repeat          int
	Checkpoints     []any
	Attempts        *int
	Sleep, After    millis
	Hold, End, Text string
}

var held, release = context.WithCancel(context.Background())

// handler returns the function of the job or task with this name.
func handler(name string) campanile.Handler {
	return func(ctx context.Context, job *campanile.Job) error {
		event := object{
			"event": "job", "task": name, "schedule": job.Schedule, "timer": nil, "firing": job.Firing,
			"attempt": job.Attempt, "payload": job.Payload, "checkpoint": job.Checkpoint,
		}
		if job.Timer != "" {
			event["timer"] = job.Timer
		}
		write(event)
		return campanile.WithResult(follow)(ctx, job)
	}
}

func follow(ctx context.Context, job *campanile.Job, s script) (any, error) {
	for count := 0; s.Log != nil && count < cmp.Or(s.Repeat, 1); count++ {
		job.Log(*s.Log)
	}
	if job.Attempt <= len(s.Checkpoints) && s.Checkpoints[job.Attempt-1] != nil {
		if err := job.SaveCheckpoint(ctx, s.Checkpoints[job.Attempt-1]); err != nil {
			return nil, err
		}
		job.Logf(`{"saved":%s}`, job.Checkpoint)
	}
	time.Sleep(s.Sleep.duration())
	switch s.Hold {
	case "deaf":
		<-held.Done()
	case "polite":
		select {
		case <-held.Done():
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if s.Attempts != nil && job.Attempt > *s.Attempts {
		return nil, nil
	}
	return end(job, s)
}

func end(job *campanile.Job, s script) (any, error) {
	switch s.End {
	case "return":
		return strings.Repeat(s.Text, cmp.Or(s.Repeat, 1)), nil
	case "error":
		return nil, errors.New(s.Text)
	case "permanent":
		return nil, campanile.Permanent(errors.New(s.Text))
	case "retry":
		return nil, campanile.RetryAfter(errors.New(s.Text), s.After.duration())
	case "panic":
		panic("boom")
	case "not_an_error":
		runtime.Goexit()
	case "broken_error":
		return nil, (*fs.PathError)(nil)
	case "empty_permanent":
		return nil, campanile.Permanent(nil)
	case "empty_retry":
		return nil, campanile.RetryAfter(nil, 10*time.Minute)
	case "broken_result":
		return make(chan int), nil
	case "not_utf8":
		job.Log("a\xffz")
		return nil, campanile.Permanent(errors.New("a\xffz"))
	case "exit":
		os.Exit(9)
	}
	return nil, nil
}
