// Package campanile turns functions into jobs of a Campanile cluster, a replicated cron.
//
// An [App] declares its schedules in the program, stores them in the cluster when it starts, and runs their firings:
//
//	func main() {
//		app := campanile.App{Name: "billing"}
//		app.Handle(campanile.Schedule{Name: "invoice-run", Cron: "0 3 * * *"}, sendInvoices)
//		if err := app.Run(context.Background()); err != nil {
//			log.Fatal(err)
//		}
//	}
//
//	func sendInvoices(ctx context.Context, job *campanile.Job) error {
//		job.Log("invoices for", job.ScheduledAt)
//		return nil
//	}
//
// Each firing runs in one of the processes of the application. If the process dies, another one runs it again.
package campanile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// applicationLabel is the label that marks the schedules of an application.
	applicationLabel   = "application"
	defaultConcurrency = 10
	defaultTTL         = time.Minute
)

var errNoName = errors.New("campanile: the application has no name")

// An App is an application with scheduled jobs. Set its fields before you call a method.
type App struct {
	// Name identifies the application in the cluster. Its schedules have the label "application" with this value.
	Name string
	// Client sends the requests. The default is [DefaultClient].
	Client *Client
	// Concurrency is the number of jobs that run at the same time from each queue. The default is 10.
	Concurrency int
	// TTL is the duration of a lease without a heartbeat, between one second and one hour. If a process dies, its jobs
	// start again after this time. The default is one minute.
	TTL time.Duration
	// Namespaces limits this process to the jobs of these namespaces. The default is all that the token allows.
	Namespaces []string

	schedules []Schedule
	handlers  map[string]Handler
}

// Handle declares a job. It panics if the schedule has been declared before, or the handler is nil.
func (a *App) Handle(schedule Schedule, handler Handler) {
	name := schedule.fullName()
	if handler == nil {
		panic("campanile: no handler for " + name)
	}
	if a.handlers[name] != nil {
		panic("campanile: two handlers for " + name)
	}
	if a.handlers == nil {
		a.handlers = map[string]Handler{}
	}
	a.handlers[name] = handler
	a.schedules = append(a.schedules, schedule)
}

// Run stores the schedules with [App.Apply], and then runs jobs with [App.Work].
func (a *App) Run(ctx context.Context) error {
	if _, err := a.Apply(ctx); err != nil {
		return err
	}
	return a.Work(ctx)
}

// Changes lists what [App.Apply] changed. Schedules are listed as namespace/name.
type Changes struct {
	Created   []string `json:"created"`
	Changed   []string `json:"changed"`
	Unchanged []string `json:"unchanged"`
	// Pruned lists the schedules that were deleted because the application does not declare them anymore.
	Pruned   []string  `json:"pruned"`
	Warnings []Warning `json:"warnings"`
}

// A Warning is about a definition that is valid, but often a mistake.
type Warning struct {
	// Schedule is the schedule, as namespace/name.
	Schedule string `json:"-"`
	// Pointer is the position of the field in the schedule, as a JSON pointer.
	Pointer string `json:"pointer"`
	// Message explains the problem.
	Message string `json:"message"`
}

// Apply stores the declared schedules in the cluster. It deletes the schedules of the application that are not declared
// anymore, and does not touch others. Either all changes succeed or none.
//
// All processes of an application must declare the same schedules. To deploy without an overlap of two versions, call
// Apply in one step of the deployment, and only [App.Work] in the processes.
func (a *App) Apply(ctx context.Context) (*Changes, error) {
	if a.Name == "" {
		return nil, errNoName
	}
	definitions := make([]any, len(a.schedules))
	for i, schedule := range a.schedules {
		definitions[i] = schedule.definition(a.Name)
	}
	body := map[string]any{
		"schedules":   definitions,
		"prune_label": map[string]string{applicationLabel: a.Name},
	}
	changes := &Changes{}
	if err := a.client().Do(ctx, http.MethodPost, "/v1/apply", body, changes); err != nil {
		var rejected *Error
		if errors.As(err, &rejected) {
			for i, field := range rejected.Fields {
				rejected.Fields[i].Schedule, rejected.Fields[i].Pointer = a.locate(field.Pointer)
			}
		}
		return nil, err
	}
	log := a.client().logger()
	for i, warning := range changes.Warnings {
		changes.Warnings[i].Schedule, changes.Warnings[i].Pointer = a.locate(warning.Pointer)
		log.Warn(warning.Message, "schedule", changes.Warnings[i].Schedule)
	}
	log.Info("schedules applied", "application", a.Name, "created", changes.Created, "changed", changes.Changed,
		"unchanged", len(changes.Unchanged), "pruned", changes.Pruned)
	return changes, nil
}

// locate returns the schedule to which a pointer into the set of schedules leads, and the pointer in the schedule.
func (a *App) locate(pointer string) (schedule, rest string) {
	parts := strings.SplitN(pointer, "/", 4)
	if len(parts) < 3 || parts[1] != "schedules" {
		return "", pointer
	}
	index, err := strconv.Atoi(parts[2])
	if err != nil || index < 0 || index >= len(a.schedules) {
		return "", pointer
	}
	return a.schedules[index].fullName(), pointer[len("/schedules/"+parts[2]):]
}

// Work runs jobs until ctx is done or the process receives SIGTERM or an interrupt. Then it takes no new jobs, waits
// for the running ones, and returns nil. A second signal ends the process at once.
//
// It works on the given queues, or else on the queues of all declared schedules. While no node responds, it retries.
func (a *App) Work(ctx context.Context, queues ...string) error {
	if a.Name == "" {
		return errNoName
	}
	if len(queues) == 0 {
		for _, schedule := range a.schedules {
			queues = append(queues, cmp.Or(schedule.Queue, a.Name))
		}
		slices.Sort(queues)
		queues = slices.Compact(queues)
	}
	if len(queues) == 0 {
		return errors.New("campanile: the application has no jobs")
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)

	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	concurrency := a.Concurrency
	if concurrency <= 0 {
		concurrency = defaultConcurrency
	}
	results := make(chan error)
	for _, queue := range queues {
		w := &worker{
			client:      a.client(),
			queue:       queue,
			namespaces:  a.Namespaces,
			name:        fmt.Sprintf("%s/%d", host, os.Getpid()),
			concurrency: concurrency,
			ttl:         cmp.Or(a.TTL, defaultTTL),
			handlers:    a.handlers,
		}
		go func() { results <- w.run(ctx) }()
	}
	var failure error
	for range queues {
		if err := <-results; err != nil {
			failure = cmp.Or(failure, err)
			stop()
		}
	}
	return failure
}

func (a *App) client() *Client {
	return cmp.Or(a.Client, DefaultClient)
}
