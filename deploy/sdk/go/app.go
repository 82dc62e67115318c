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
//
// A [Task] is a function without a time. It runs when one of its timers is due, or from [Schedules] that the program
// creates while it runs. The package campaniletest tests jobs and tasks without a cluster.
package campanile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// applicationLabel is the label that marks the schedules of an application.
	applicationLabel   = "application"
	defaultConcurrency = 10
	defaultTTL         = time.Minute
	// maxHandlerNames is the maximum number of functions that a request for leases can name.
	maxHandlerNames = 5_000
)

var errNoName = errors.New("campanile: the application has no name")

// An App is an application with scheduled jobs. Set its fields before you call a method, and declare all jobs and
// tasks before you run it.
type App struct {
	// Name identifies the application in the cluster. Its schedules have the label "application" with this value.
	Name string
	// Client sends the requests. The default is [DefaultClient].
	Client *Client
	// Concurrency is the number of jobs that run at the same time from each queue. The default is 10.
	Concurrency int
	// TTL is the duration of a lease without a heartbeat, between one second and one hour. If a process dies, its jobs
	// start again after this time. The default is one minute. With [AutoTTL], it grows with the age of each job.
	TTL time.Duration
	// Namespaces limits this process to the jobs of these namespaces. The default is Namespace, those of the declared
	// jobs and tasks, and the schedules that the application has created elsewhere. An empty list that is not nil means
	// all that the token allows.
	Namespaces []string
	// Namespace is the namespace of names that have none. The default is "default".
	Namespace string
	// DrainWithin limits the wait for running jobs at a shutdown. After it, their contexts end with [ErrShutdown], and
	// they have 2 more seconds to return. The default is no limit.
	DrainWithin time.Duration
	// Traceparent, if set, returns the W3C trace context of a caller, or "". The jobs of its timers and triggers get it
	// as [Job.Traceparent].
	Traceparent func(ctx context.Context) string
	// IgnoreSignals leaves SIGTERM and interrupts to the program, so that only their context stops [App.Run] and
	// [App.Work]. Set it if the process also does something else, such as serving HTTP.
	IgnoreSignals bool
	// WaitForToken treats a token that the cluster rejects after a successful start as an outage: the state becomes
	// [Unreachable], and the application retries and reads the token file each time. By default, [App.Run] and [App.Work]
	// return the error, so that a supervisor restarts the process. A wrong token at the start is always an error.
	WaitForToken bool

	// schedules have names with a namespace.
	schedules []Schedule
	// names has the declared names and the former ones, as namespace/name.
	names    map[string]bool
	handlers handlers
	health   health
	// firstApply is done when the first apply has ended. It is nil until that begins.
	firstApply atomic.Pointer[context.Context]
	// claimInterval replaces the constants in tests.
	claimInterval time.Duration
}

// handlers has the functions of tasks by their names and former names, and those of other jobs by namespace/name.
type handlers map[string]Handler

// of returns the function of a job, or nil.
func (h handlers) of(job *Job) Handler {
	if job.Kind == "notification" && job.Handler == "" {
		return nil
	}
	return h[job.function()]
}

// function returns the name that selects the function of a job.
func (j *Job) function() string {
	return cmp.Or(j.Handler, j.Schedule)
}

// Handle declares a job. It panics if the schedule has been declared before or has Follow, or the handler is nil.
func (a *App) Handle(schedule Schedule, handler Handler) {
	schedule.Name = qualify(schedule.Name, a.Namespace)
	names, functions := schedule.names(), schedule.functions()
	if handler == nil {
		panic("campanile: no handler for " + functions[0])
	}
	if schedule.Follow {
		panic("campanile: the job " + schedule.Name + " has no task to follow: use Schedules")
	}
	for i, function := range functions {
		if a.names[names[i]] || a.handlers[function] != nil || slices.Index(functions, function) < i {
			panic("campanile: two handlers for " + function)
		}
	}
	if a.handlers == nil {
		a.names, a.handlers = map[string]bool{}, handlers{}
	}
	for i, function := range functions {
		a.names[names[i]], a.handlers[function] = true, handler
	}
	a.schedules = append(a.schedules, schedule)
}

// Jobs returns the declared jobs and tasks, in the order of their declaration. Their names have a namespace.
func (a *App) Jobs() []Schedule {
	return slices.Clone(a.schedules)
}

// Definition returns a schedule from [App.Jobs] in the format of the HTTP API.
func (a *App) Definition(schedule Schedule) map[string]any {
	return schedule.definition(a.Name)
}

// A Result says how a function has ended.
type Result struct {
	// Job is the job that the function got.
	Job *Job
	// Outcome is "succeeded", "retry", or "failed" after an error from [Permanent].
	Outcome string
	// Output is what the function has logged.
	Output string
	// Err is the error of the function.
	Err error
}

// Call runs the function of a job once, without a cluster. [Job.Handler] selects it, or else [Job.Schedule]. It is
// meant for tests: see the package campaniletest.
func (a *App) Call(ctx context.Context, job *Job) Result {
	var err error
	if handler := a.handlers.of(job); handler != nil {
		err = call(ctx, handler, job)
	} else {
		err = Permanent(fmt.Errorf("campanile: the application declares no function for %s", job.function()))
	}
	return Result{Job: job, Outcome: newReport(job, err, nil).Outcome, Output: job.output.text(), Err: err}
}

// Run stores the schedules like [App.Apply], and then runs jobs like [App.Work].
//
// It waits for an absent cluster until ctx is done. It fails only if waiting cannot help: for an invalid schedule, a
// rejected token, a lasting limit, or a schedule that belongs to another application.
//
// While processes with a newer set of schedules run, it only restores what they lack or have paused. It stores all its
// schedules again when those processes have stopped, as after a rollback, or 2 minutes after they have died.
func (a *App) Run(ctx context.Context) error {
	endApply := a.beginApply()
	defer endApply()
	return a.live(ctx, func(ctx context.Context, stop func()) error {
		d, err := a.deployment()
		if err != nil {
			return err
		}
		d.onFailure, d.process = a.health.failed, newKey()
		if err := d.update(ctx); err != nil {
			d.release()
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil
			}
			return err
		}
		endApply()
		kept := make(chan error)
		go func() {
			err := d.keep(ctx)
			stop()
			kept <- err
		}()
		var signOffs sync.WaitGroup
		defer signOffs.Wait()
		err = a.work(ctx, stop, nil, &signOffs)
		stop()
		err = cmp.Or(err, <-kept)
		d.release()
		return err
	})
}

// Work runs jobs until ctx is done or the process receives SIGTERM or an interrupt. Then it takes no new jobs, waits
// for the running ones, and returns nil. A second signal ends the process at once. The first one stops only the jobs, so
// set [App.IgnoreSignals] in a web server.
//
// It works on the given queues, or else on the queues of all declared schedules. While no node responds, it retries.
func (a *App) Work(ctx context.Context, queues ...string) error {
	return a.live(ctx, func(ctx context.Context, stop func()) error {
		var signOffs sync.WaitGroup
		defer signOffs.Wait()
		return a.work(ctx, stop, queues, &signOffs)
	})
}

// live calls run with a context that also ends at a signal or by stop, and tracks the health meanwhile.
func (a *App) live(parent context.Context, run func(ctx context.Context, stop func()) error) error {
	ctx, stop := a.runContext(parent)
	defer stop()
	context.AfterFunc(ctx, stop)
	end := a.health.begin(ctx, a.client())
	err := run(ctx, stop)
	end(err)
	// The end is also logged, because `go app.Run(ctx)` drops the result.
	if log := a.client().logger(); err != nil {
		log.Error("the application has stopped running jobs", "application", a.Name, "error", err)
	} else if parent.Err() == nil {
		log.Info("the application has stopped running jobs after a signal", "application", a.Name)
	}
	return err
}

// runContext returns the context of one call of Run or Work.
func (a *App) runContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.WaitForToken {
		ctx = context.WithValue(ctx, tokenWaitKey{}, a)
	}
	if a.IgnoreSignals {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}

// work runs a worker for each queue. If one fails, it stops the others. It returns after the last job. The caller must
// wait for signOffs.
func (a *App) work(ctx context.Context, stop func(), queues []string, signOffs *sync.WaitGroup) error {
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
	a.client().nameWarning.Do(func() { go a.client().warnOfSharedName(ctx) })
	drained := context.Background()
	if a.DrainWithin > 0 {
		var cancel context.CancelFunc
		drained, cancel = withGrace(ctx, a.DrainWithin)
		defer cancel()
	}
	results := make(chan error)
	for _, queue := range queues {
		w := a.worker(queue, drained)
		signOffs.Add(1)
		go func() {
			defer signOffs.Done()
			stopReconciling := startAfter(context.Background(), 0, w.keepReconciling)
			err := w.run(ctx)
			stop()
			w.finish()
			results <- err
			stopReconciling()
			w.signOff()
		}()
	}
	var failure error
	for range queues {
		failure = cmp.Or(failure, <-results)
	}
	return failure
}

func (a *App) worker(queue string, drained context.Context) *worker {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	w := &worker{
		client:      a.client(),
		queue:       queue,
		namespaces:  a.servedNamespaces(),
		name:        fmt.Sprintf("%s/%d", host, os.Getpid()),
		concurrency: cmp.Or(max(a.Concurrency, 0), defaultConcurrency),
		ttl:         cmp.Or(a.TTL, defaultTTL),
		handlers:    a.handlers,
		drained:     drained,
		polled:      make(chan struct{}),
		health:      &a.health,
		onFailure:   a.health.failed,
	}
	if len(a.handlers) <= maxHandlerNames {
		for _, schedule := range a.schedules {
			w.handlerNames = append(w.handlerNames, schedule.functions()...)
		}
	}
	return w
}

func (a *App) traceparent(ctx context.Context) string {
	if a.Traceparent == nil {
		return ""
	}
	return a.Traceparent(ctx)
}

func (a *App) namespace() string {
	return cmp.Or(a.Namespace, "default")
}

func (a *App) client() *Client {
	return cmp.Or(a.Client, DefaultClient)
}
