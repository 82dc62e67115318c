package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	sdk "example.com/campanile"
)

// throughSDK is Campanile as a Go program uses it. The SDK joins the calls of concurrent callers into one request.
type throughSDK struct {
	*campanile
	app      *sdk.App
	task     *sdk.Task
	received func(delivery)
	// strayed counts the requests of the API that went to another node than the first.
	strayed atomic.Int64
}

// A transport intercepts the requests of a client.
type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(request *http.Request) (*http.Response, error) { return t(request) }

func (s *throughSDK) name() string { return nameOf(goSDK) }

func (s *throughSDK) write(c *cluster) error {
	if err := s.campanile.write(c); err != nil || s.app != nil {
		return err
	}
	client := &sdk.Client{Endpoints: s.endpoints(), Logger: slog.New(slog.DiscardHandler)}
	client.HTTPClient = &http.Client{Transport: transport(func(request *http.Request) (*http.Response, error) {
		if "http://"+request.URL.Host != client.Endpoints[0] && request.URL.Path != "/readyz" {
			s.strayed.Add(1)
		}
		return s.http.Transport.RoundTrip(request)
	})}
	s.app = &sdk.App{Name: "q", Client: client, Concurrency: workers * fetched, TTL: 5 * time.Second}
	s.task = s.app.Task("remind", sdk.TaskOptions{}, sdk.WithPayload(
		func(_ context.Context, job *sdk.Job, payload struct{ ID int }) error {
			s.received(delivery{payload.ID, job.Firing, time.Now()})
			return nil
		}))
	return nil
}

func (s *throughSDK) setEach(first, last int) error {
	return setEach(first, last, func(id int, at time.Time) error {
		options := sdk.TimerOptions{Key: strconv.Itoa(id), Payload: json.RawMessage(payload(id))}
		_, err := s.task.At(context.Background(), at, options)
		return err
	})
}

func (s *throughSDK) setAll(first, last int, at func(int) time.Time) error {
	return inBatches(first, last, func(first, last int) error {
		var batch []sdk.NewTimer
		for id := first; id <= last; id++ {
			batch = append(batch, sdk.NewTimer{Key: strconv.Itoa(id), At: at(id), Payload: json.RawMessage(payload(id))})
		}
		_, err := s.task.LaterMany(context.Background(), batch)
		return err
	})
}

func (s *throughSDK) consume(ctx context.Context, received func(delivery), settled func()) {
	var started atomic.Int64
	s.received = func(d delivery) {
		received(d)
		started.Add(1)
	}
	go s.app.Work(ctx)
	go s.confirm(ctx, &started, settled)
}
