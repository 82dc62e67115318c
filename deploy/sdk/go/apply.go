package campanile

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// claimTTL lets the claim of a process expire 20 seconds after it has died.
	claimTTL = "ttl=20"
	// claimInterval is the time between two claims of a deployment.
	claimInterval = 10 * time.Second
	// supersededInterval is the same while another deployment runs, so that its end takes effect soon.
	supersededInterval = 5 * time.Second
	// compareInterval is the time between two comparisons with the schedules of a newer deployment that keeps running.
	compareInterval = 10 * time.Minute
	// releaseTime limits a claim that is in flight at the stop, and the request that gives the claim up.
	releaseTime = 2 * time.Second
)

// Changes lists what [App.Apply] changed. Schedules are listed as namespace/name.
type Changes struct {
	Created   []string `json:"created"`
	Changed   []string `json:"changed"`
	Unchanged []string `json:"unchanged"`
	// Pruned lists the schedules that were deleted because the application does not declare them anymore.
	Pruned []string `json:"pruned"`
	// Retired lists the schedules that are not deleted or paused yet, because they are in use or another deployment runs.
	Retired  []string  `json:"retired"`
	Warnings []Warning `json:"warnings"`
}

// A Warning is about a definition that is valid, but often a mistake.
type Warning struct {
	// Schedule is the schedule, as namespace/name.
	Schedule string `json:"-"`
	// Pointer is the position of the field in the schedule, as a JSON pointer.
	Pointer string `json:"pointer"`
	// Code is the stable name of the warning, such as "no_worker".
	Code string `json:"code"`
	// Message explains the problem.
	Message string `json:"message"`
}

// Apply stores the declared schedules in the cluster. It deletes those of this application that are not declared
// anymore, except tasks that are still in use, and does not touch others. Either all changes succeed or none. It fails
// with the code "conflict" if a schedule belongs to another application.
//
// Unlike [App.Run], it also replaces the schedules of a newer deployment. Call it in one step of a deployment, and only
// [App.Work] in the processes.
func (a *App) Apply(ctx context.Context) (*Changes, error) {
	defer a.beginApply()()
	d, err := a.deployment()
	if err != nil {
		return nil, err
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	if _, err := d.claim(ctx, true); err != nil {
		return nil, err
	}
	return d.apply(ctx)
}

// beginApply makes calls of tasks wait until the returned function is called, if this is the first apply.
func (a *App) beginApply() (end func()) {
	applying, end := context.WithCancel(context.Background())
	a.firstApply.CompareAndSwap(nil, &applying)
	return end
}

// send sends a request that needs the declared schedules, after a first apply that is in progress. It retries until ctx
// is done.
func (a *App) send(ctx context.Context, r request, result any) error {
	applying := a.firstApply.Load()
	if applying != nil {
		select {
		case <-(*applying).Done():
		case <-ctx.Done():
			return fmt.Errorf("campanile: the schedules are not applied yet: %w", context.Cause(ctx))
		}
	}
	err := a.client().send(ctx, r.repeatable(), result)
	// The caller can be faster than the goroutine in which it has started Run.
	if applying == nil && hasCode(err, "not_found") && a.firstApply.Load() != nil {
		return a.send(ctx, r, result)
	}
	return err
}

// do is [App.send] with the default time limit.
func (a *App) do(ctx context.Context, r request, result any) error {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return a.send(ctx, r, result)
}

// A deployment is one version of the declared schedules. The cluster knows which one is the newest.
type deployment struct {
	app           *App
	namespace, id string
	// body is the request that applies the schedules.
	body      encodedJSON
	onFailure func(error)
	// process identifies the claims of a running application. It is empty for a single apply.
	process string

	// hasOwnClaim is true after a node has accepted a claim of the process.
	hasOwnClaim bool
	// waitsForOthers is true if another deployment ran at the last claim.
	waitsForOthers bool
	// generation is that of the last claim.
	generation uint64
	// comparedAt is when the superseded deployment last called restoreStopped.
	comparedAt time.Time
	// isApplied and isSuperseded describe the time since the deployment last became current or superseded.
	isApplied, isSuperseded bool
}

func (a *App) deployment() (*deployment, error) {
	if a.Name == "" {
		return nil, errNoName
	}
	definitions, namespaces := make([]any, len(a.schedules)), make([]string, len(a.schedules))
	for i, schedule := range a.schedules {
		if err := schedule.checkZone(); err != nil {
			return nil, err
		}
		definitions[i] = schedule.definition(a.Name)
		namespaces[i], _, _ = strings.Cut(schedule.Name, "/")
	}
	body, err := encodeJSON(map[string]any{
		"schedules":   definitions,
		"prune_label": map[string]string{applicationLabel: a.Name},
	})
	if err != nil {
		return nil, fmt.Errorf("campanile: cannot write the request as JSON: %w", err)
	}
	// The token may be limited to the namespaces of the schedules.
	namespace := a.namespace()
	if len(namespaces) > 0 && !slices.Contains(namespaces, namespace) {
		namespace = slices.Min(namespaces)
	}
	hash := sha256.Sum256(body)
	return &deployment{app: a, namespace: namespace, id: hex.EncodeToString(hash[:16]), body: body}, nil
}

// keep calls update at each interval until ctx is done, or until an error that waiting cannot cure.
func (d *deployment) keep(ctx context.Context) error {
	for sleep(ctx, d.interval()); ctx.Err() == nil; sleep(ctx, d.interval()) {
		if err := d.update(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

func (d *deployment) interval() time.Duration {
	if d.isSuperseded || d.waitsForOthers {
		return cmp.Or(d.app.claimInterval, supersededInterval)
	}
	return cmp.Or(d.app.claimInterval, claimInterval)
}

// update claims the deployment, and applies it if it has become current. It waits for the cluster until ctx is done.
func (d *deployment) update(ctx context.Context) error {
	log := d.app.client().logger()
	for try := 0; ; try++ {
		standing, err := d.claim(ctx, false)
		if d.hasOwnClaim && hasStatus(err, http.StatusNotFound) {
			// A proxy can lose the route for a while. An apply without the claim could undo a newer deployment.
			return nil
		}
		isCurrent := standing.Current
		isOutdated := standing.Generation != d.generation
		if isCurrent && (!d.isApplied || isOutdated) {
			_, err = d.apply(ctx)
			d.comparedAt = time.Time{}
		}
		if hasCode(err, "version_conflict") {
			isCurrent, err = false, nil
		}
		isFirst := !d.isApplied && !d.isSuperseded
		if err == nil && isFirst && !isCurrent && slices.ContainsFunc(d.app.schedules, Schedule.IsTask) {
			err = d.createMissingTasks(ctx)
		}
		switch {
		case hasCode(err, "upgrade_required"):
			if d.app.health.record(err); try == 0 {
				log.Warn("the schedules need an upgrade of all nodes, retrying", "error", err)
			}
			sleep(ctx, longestWait)
			continue
		case err != nil:
			return err
		}
		if !isCurrent && !d.isSuperseded {
			log.Info("a newer deployment runs, so its schedules stay", "application", d.app.Name, "deployment", d.id)
		}
		if !isCurrent && d.isSuperseded && (isOutdated || time.Since(d.comparedAt) > compareInterval) {
			d.restoreStopped(ctx)
		}
		d.isApplied, d.isSuperseded, d.waitsForOthers = isCurrent, !isCurrent, !standing.Alone
		d.generation = standing.Generation
		return nil
	}
}

// A standing is the answer to a claim.
type standing struct {
	// Current is true if the deployment may apply.
	Current bool
	// Alone is true if no other deployment of the application runs.
	Alone bool
	// Generation changes when another deployment may have changed or kept schedules.
	Generation uint64
}

// claim tells the cluster that the deployment runs.
func (d *deployment) claim(ctx context.Context, force bool) (answer standing, err error) {
	body := map[string]any{"force": force}
	r := request{method: http.MethodPut, path: d.path(), body: body, prefer: claimTTL, onFailure: d.onFailure}
	if d.process != "" {
		// A claim that the stop cuts off could arrive after the release.
		body["process"], r.grace = d.process, releaseTime
	}
	err = d.app.client().send(ctx, r.repeatable(), &answer)
	d.hasOwnClaim = d.hasOwnClaim || err == nil
	return answer, err
}

// release gives up the claim of the process. No claim must be in flight.
func (d *deployment) release() {
	if !d.hasOwnClaim {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTime)
	defer cancel()
	// A claim that stays expires.
	_ = d.app.client().Do(ctx, http.MethodDelete, d.path()+"?process="+d.process, nil, nil)
}

func (d *deployment) path() string {
	return "/v1/applications/" + url.PathEscape(d.namespace) + "/" + url.PathEscape(d.app.Name) + "/deployments/" + d.id
}

func (d *deployment) query() string {
	return "?deployment=" + url.QueryEscape(d.namespace+"/"+d.app.Name+"/"+d.id)
}

func (d *deployment) apply(ctx context.Context) (*Changes, error) {
	a := d.app
	changes, err := d.post(ctx, d.query())
	if err == nil {
		a.client().logger().Info("schedules applied", "application", a.Name, "created", changes.Created,
			"changed", changes.Changed, "unchanged", len(changes.Unchanged), "pruned", changes.Pruned,
			"retired", changes.Retired)
	}
	return changes, err
}

// createMissingTasks creates the declared tasks that do not exist, and changes nothing else.
func (d *deployment) createMissingTasks(ctx context.Context) error {
	changes, err := d.post(ctx, "?only=missing_tasks")
	if err == nil && len(changes.Created) > 0 {
		d.app.client().logger().Info("missing tasks created", "application", d.app.Name, "created", changes.Created)
	}
	return err
}

// restoreStopped keeps the jobs running that a newer deployment has deleted or paused, and logs what else differs.
func (d *deployment) restoreStopped(ctx context.Context) {
	if _, err := d.post(ctx, d.query()+"&only=stopped"); err != nil && ctx.Err() == nil {
		d.app.client().logger().Warn("the schedules of this deployment were not compared", "error", err)
	}
	d.comparedAt = time.Now()
}

// post sends the declarations, and logs the warnings.
func (d *deployment) post(ctx context.Context, query string) (*Changes, error) {
	a := d.app
	r := request{method: http.MethodPost, path: "/v1/apply" + query, body: d.body, onFailure: d.onFailure}
	r.prefer = "environment=" + url.QueryEscape(a.namespace())
	changes := &Changes{}
	if err := a.client().send(ctx, r.repeatable(), changes); err != nil {
		var rejected *Error
		if errors.As(err, &rejected) {
			for i, field := range rejected.Fields {
				rejected.Fields[i].Schedule, rejected.Fields[i].Pointer = a.locate(field.Pointer)
			}
		}
		return nil, err
	}
	for i, warning := range changes.Warnings {
		changes.Warnings[i].Schedule, changes.Warnings[i].Pointer = a.locate(warning.Pointer)
		// An application that runs stores its schedules before it asks for work.
		if warning.Code != "no_worker" || d.process == "" {
			a.client().logger().Warn(warning.Message, "schedule", changes.Warnings[i].Schedule)
		}
	}
	for _, name := range changes.Pruned {
		a.client().logger().Warn("deleted, because the application no longer declares it", "schedule", name)
	}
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
