package campanile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strings"
	"time"
)

// Unlimited is a [Schedule.Deadline] or a [CatchUp.Window] without an end.
const Unlimited time.Duration = math.MaxInt64

// RetryForHours outlasts an outage: its attempts take about 7 hours on average. The retries of a scheduled run still end
// when the next run is due.
var RetryForHours = Retry{MaxAttempts: 25, Initial: 2 * time.Second, Factor: 2, Max: time.Hour}

// missingText is the result of [NotEmpty] for an empty text. It is not UTF-8, so no valid key or zone equals it.
const missingText = "\xff(empty)"

// NotEmpty marks the key of a timer or a time zone as required. If the text is empty, the call that gets it fails.
// Without NotEmpty, an empty text means the default: a random key, or UTC.
func NotEmpty(text string) string {
	return cmp.Or(text, missingText)
}

// An Overlap says what happens at a scheduled time while another firing of the schedule is active.
type Overlap string

const (
	// Auto lets a run wait for the previous one. Timers, and triggers with a payload, start immediately. It is the default.
	Auto Overlap = "auto"
	// Allow runs both.
	Allow Overlap = "allow"
	// Skip skips the new firing.
	Skip Overlap = "skip"
	// QueueOne runs the new firing after the active one. At most one firing waits.
	QueueOne Overlap = "queue_one"
	// QueueAll runs all firings one after the other.
	QueueAll Overlap = "queue_all"
	// Replace asks the active firing to stop, and then runs the new one.
	Replace Overlap = "replace"
	// Terminate ends the active firing without waiting for it, and runs the new one.
	Terminate Overlap = "terminate"
)

// A Schedule says when a job runs, and how problems are handled. Fields with a zero value have the defaults of the
// cluster.
type Schedule struct {
	// Name identifies the schedule. It can have a namespace, such as "billing/invoice-run". The default
	// is [App.Namespace].
	Name string
	// Formerly has up to 8 earlier names, without a namespace. The job keeps their history and their pause. It is not
	// for [Schedules].
	Formerly []string

	// Cron is a cron pattern with five fields, six fields with the seconds first, or a nickname such as "@daily".
	// Set one of Cron, Every, At and FixedDelay.
	Cron string
	// TimeZone is the IANA time zone of the cron pattern, such as "Europe/Berlin". The default is UTC. For a zone from a
	// user or a database, use [NotEmpty].
	TimeZone string
	// Every is a fixed interval of at least one second.
	Every time.Duration
	// At is a single time.
	At time.Time
	// FixedDelay is the time from the end of each run to the next, at least one second. The first run is at once.
	FixedDelay time.Duration

	// Payload is sent to the job as JSON, at most 64 KiB.
	Payload any
	// Queue is the queue of the workers that run the job. The default is the name of the application.
	Queue string
	// Priority is between -100 and 100. Workers take firings with a higher priority first.
	Priority int
	// Overlap says what happens at a scheduled time while another firing of the schedule is active. The default is [Auto].
	Overlap Overlap
	// Retry limits the attempts after errors.
	Retry Retry
	// Deadline limits a firing with all its attempts. The default is no limit.
	Deadline time.Duration
	// CatchUp says what happens to scheduled times that were missed in an outage. By default the latest one runs.
	CatchUp CatchUp
	// Labels are labels to filter schedules by.
	Labels map[string]string
	// Description is a text for people.
	Description string
	// Follow is only for [Schedules]. The schedule has the Queue, Priority, Overlap, Retry, Deadline and CatchUp of its
	// task, also after a deployment has changed them. It must be in the namespace of the task, and cannot set its own.
	Follow bool

	// Extra has other fields of a schedule by their names in the HTTP API, such as "exclude" or "on_failure". It replaces
	// fields with the same name.
	Extra map[string]any

	// handler is the name of the task that runs the firings. It is empty if the name of the schedule selects the function.
	handler string
}

// IsTask reports whether a schedule from [App.Jobs] was declared with [App.Task].
func (s Schedule) IsTask() bool {
	return s.handler != ""
}

// Retry limits the attempts of a firing and the waits between them. By default they take about an hour, and end when the
// next run is due.
type Retry struct {
	// MaxAttempts is the number of attempts with the first one. The default is 20, or 5 with a fixed delay.
	MaxAttempts int
	// Initial is the longest wait before the second attempt. The default is one second.
	Initial time.Duration
	// Max is the longest wait before any attempt. The default is ten minutes, or one with a fixed delay.
	Max time.Duration
	// Factor is the factor by which the longest wait grows with each attempt. The default is 2.
	Factor int
	// Auto lets an at-most-once job ask for another attempt with [RetryAfter]. It is on by default if the schedule sets
	// neither Retry nor "delivery".
	Auto bool
}

// CatchUp says what happens to scheduled times that were missed.
type CatchUp struct {
	// Mode is "all", "latest" or "none". The default is "latest", or "all" if Window is set.
	Mode string
	// Window is how late a missed time can still run. The default is [Unlimited].
	Window time.Duration
	// InQueue applies the rule also to firings that wait for a worker, or with [Auto] for the previous run. It is on by
	// default, except with [QueueAll] or "max_firings" and no Window. To turn it off, set "catch_up" in [Schedule.Extra].
	InQueue bool
}

// fullName returns the name with its namespace.
func (s Schedule) fullName() string {
	return qualify(s.Name, "")
}

// qualify returns a name as namespace/name. If it has no namespace, it gets the given one, or else "default".
func qualify(name, namespace string) string {
	if strings.Contains(name, "/") {
		return name
	}
	return cmp.Or(namespace, "default") + "/" + name
}

// names returns the name and the former names, as namespace/name.
func (s Schedule) names() []string {
	namespace, _, _ := strings.Cut(s.fullName(), "/")
	names := []string{s.fullName()}
	for _, former := range s.Formerly {
		names = append(names, namespace+"/"+former)
	}
	return names
}

// functions returns the names that select the function of the schedule.
func (s Schedule) functions() []string {
	if !s.IsTask() {
		return []string{s.fullName()}
	}
	return append([]string{s.handler}, s.Formerly...)
}

// checkZone fails for an empty zone from [NotEmpty].
func (s Schedule) checkZone() error {
	if s.TimeZone == missingText {
		return fmt.Errorf(`campanile: the time zone of %s is empty: use one such as "UTC"`, s.Name)
	}
	return nil
}

// definition returns the schedule in the format of the HTTP API. The cluster checks the values.
func (s Schedule) definition(application string) map[string]any {
	namespace, name, _ := strings.Cut(s.fullName(), "/")
	labels := maps.Clone(s.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[applicationLabel] = application

	spec := map[string]any{}
	set(spec, "cron", s.Cron)
	set(spec, "time_zone", s.TimeZone)
	set(spec, "every", durationText(s.Every))
	set(spec, "fixed_delay", durationText(s.FixedDelay))
	if !s.At.IsZero() {
		spec["at"] = timeText(s.At)
	}
	specs := []any{spec}
	if len(spec) == 0 && s.handler != "" {
		specs = []any{}
	}
	queue := map[string]any{"name": cmp.Or(s.Queue, application)}
	set(queue, "priority", s.Priority)

	definition := map[string]any{
		"namespace": namespace,
		"name":      name,
		"specs":     specs,
		"target":    map[string]any{"queue": queue},
		"labels":    labels,
		"payload":   s.Payload,
	}
	set(definition, "description", s.Description)
	set(definition, "overlap", s.Overlap)
	set(definition, "deadline", durationText(s.Deadline))
	if s.Retry != (Retry{}) {
		retry := map[string]any{}
		set(retry, "max_attempts", s.Retry.MaxAttempts)
		set(retry, "initial", durationText(s.Retry.Initial))
		set(retry, "max", durationText(s.Retry.Max))
		set(retry, "factor", s.Retry.Factor)
		set(retry, "auto", s.Retry.Auto)
		definition["retry"] = retry
	}
	if s.CatchUp != (CatchUp{}) {
		catchUp := map[string]any{}
		set(catchUp, "mode", s.CatchUp.Mode)
		set(catchUp, "window", durationText(s.CatchUp.Window))
		set(catchUp, "in_queue", s.CatchUp.InQueue)
		definition["catch_up"] = catchUp
	}
	if len(s.Formerly) > 0 {
		definition["formerly"] = s.Formerly
	}
	maps.Copy(definition, s.Extra)
	if s.handler != "" {
		definition["target"] = withHandler(definition["target"], s.handler)
	}
	return definition
}

// withHandler returns a copy of a queue target that names a handler. The target can be any value from [Schedule.Extra].
func withHandler(target any, handler string) any {
	var fields map[string]any
	if text, err := json.Marshal(target); err != nil || json.Unmarshal(text, &fields) != nil {
		return target
	}
	if queue, ok := fields["queue"].(map[string]any); ok {
		queue["handler"] = handler
	}
	return fields
}

// timeText returns a time in the format of the HTTP API, in whole milliseconds.
func timeText(t time.Time) string {
	return t.UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// set adds a field unless its value is zero.
func set[T comparable](fields map[string]any, name string, value T) {
	var zero T
	if value != zero {
		fields[name] = value
	}
}

// durationText returns a duration in the format of the HTTP API, in whole milliseconds. Zero is an empty text.
func durationText(d time.Duration) string {
	switch d {
	case 0:
		return ""
	case Unlimited:
		return "unlimited"
	}
	return fmt.Sprintf("%ds%dms", d/time.Second, d%time.Second/time.Millisecond)
}
