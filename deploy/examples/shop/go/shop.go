package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"example.com/campanile"
)

// validID matches the ids that can be part of the name of a schedule.
var validID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,100}$`)

type settings struct {
	namespace, reportCron string
	trial                 time.Duration
	release               int
	// outbox stands in for a mail server.
	outbox io.Writer
}

type shop struct {
	settings
	app            *campanile.App
	report, remind *campanile.Task
}

// A customer is the payload of both tasks.
type customer struct {
	ID string `json:"customer"`
}

func newShop(settings settings) *shop {
	s := &shop{settings: settings, app: &campanile.App{Name: settings.namespace, Namespace: settings.namespace}}
	options := campanile.TaskOptions{Description: fmt.Sprint("Release ", s.release), Retry: campanile.RetryForHours}
	s.remind = s.app.Task("remind", options, s.send("reminder"))
	// After an outage, a report is sent up to 12 hours late.
	options.CatchUp = campanile.CatchUp{Mode: "all", Window: 12 * time.Hour}
	s.report = s.app.Task("report", options, s.send("report"))
	return s
}

// send returns a job that adds a message to the outbox. A job can run again after a crash, so a receiver should drop
// messages whose firing it has seen.
func (s *shop) send(kind string) campanile.Handler {
	return campanile.WithPayload(func(_ context.Context, job *campanile.Job, to customer) error {
		job.Logger().Info("sending", "kind", kind, "customer", to.ID)
		return json.NewEncoder(s.outbox).Encode(map[string]any{
			"kind": kind, "customer": to.ID, "scheduled_at": job.ScheduledAt, "firing": job.Firing, "release": s.release,
		})
	})
}

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("PUT /customers/{id}", customerRoute(s.signUp))
	mux.Handle("POST /customers/{id}/purchase", customerRoute(s.purchase))
	mux.Handle("DELETE /customers/{id}", customerRoute(s.remove))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		health, status := s.app.Health(), http.StatusOK
		if !health.OK {
			status = http.StatusServiceUnavailable
		}
		respond(w, status, map[string]any{"state": health.State})
	})
	return mux
}

// signUp can be repeated: it changes the time zone, and keeps a reminder that waits.
func (s *shop) signUp(r *http.Request, id string) (int, any) {
	var body struct {
		TimeZone string `json:"time_zone"`
	}
	if err := json.NewDecoder(io.LimitReader(r.Body, 1024)).Decode(&body); err != nil || body.TimeZone == "" {
		return http.StatusBadRequest, message(`send {"time_zone": "Europe/Berlin"}`)
	}
	daily := campanile.Schedule{
		Name: "report-" + id, Cron: s.reportCron, TimeZone: body.TimeZone, Payload: customer{id}, Follow: true,
	}
	if _, err := s.app.Schedules().Put(r.Context(), s.report, daily); err != nil {
		return failure(err)
	}
	reminder := campanile.TimerOptions{Key: id, Payload: customer{id}, IfAbsent: true}
	if _, err := s.remind.Later(r.Context(), s.trial, reminder); err != nil {
		return failure(err)
	}
	return http.StatusOK, customer{id}
}

func (s *shop) purchase(r *http.Request, id string) (int, any) {
	cancelled, err := s.remind.Cancel(r.Context(), id)
	if err != nil {
		return failure(err)
	}
	return http.StatusOK, map[string]bool{"cancelled": cancelled}
}

func (s *shop) remove(r *http.Request, id string) (int, any) {
	if err := s.app.Schedules().Delete(r.Context(), "report-"+id); err != nil {
		return failure(err)
	}
	if _, err := s.remind.Cancel(r.Context(), id); err != nil {
		return failure(err)
	}
	return http.StatusNoContent, nil
}

// A customerRoute gets a valid id, and returns the status and the body of the response.
type customerRoute func(r *http.Request, id string) (int, any)

func (route customerRoute) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, body := http.StatusBadRequest, message("an id has 1 to 100 letters, digits, '.', '_' and '-'")
	if id := r.PathValue("id"); validID.MatchString(id) {
		status, body = route(r, id)
	}
	respond(w, status, body)
}

// failure returns the response for an error of the cluster. The cluster checks the time zone.
func failure(err error) (int, any) {
	var rejected *campanile.Error
	if errors.As(err, &rejected) && rejected.Code == "invalid_schedule" {
		return http.StatusBadRequest, message(err.Error())
	}
	return http.StatusServiceUnavailable, message(err.Error())
}

func message(text string) any {
	return map[string]string{"error": text}
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	if body != nil {
		// The write fails only if the client has left.
		_ = json.NewEncoder(w).Encode(body)
	}
}
