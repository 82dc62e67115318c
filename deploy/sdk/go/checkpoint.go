package campanile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

const maxCheckpoint = 2048

// SaveCheckpoint records the progress of the job, so that a later attempt can continue from [Job.Checkpoint]. The value
// has at most 2,048 bytes as JSON. The call returns when the cluster has replicated it, and gives up when ctx is done;
// without a deadline in ctx, after 30 seconds. Do not call it from several goroutines at once.
//
// The error wraps [ErrLeaseLost] if another attempt may run.
func (j *Job) SaveCheckpoint(ctx context.Context, value any) error {
	text, err := encodeJSON(value)
	switch {
	case err != nil:
		return fmt.Errorf("campanile: cannot write the checkpoint as JSON: %w", err)
	case string(text) == "null":
		return errors.New("campanile: the checkpoint is nil: save a value, such as the last finished id")
	case len(text) > maxCheckpoint:
		return fmt.Errorf("campanile: the checkpoint has %d bytes, and at most %d: save a reference to it", len(text), maxCheckpoint)
	}
	if j.store != nil {
		if err := j.store(ctx, text); err != nil {
			return err
		}
	}
	j.Checkpoint = text
	return nil
}

// storeCheckpoint sends a heartbeat beside those that keep the lease. The sequence number lets the cluster ignore a
// copy of the request that arrives after a later checkpoint.
func (w *worker) storeCheckpoint(ctx context.Context, l *lease, checkpoint json.RawMessage, sequence uint32) error {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	ttl := l.timer.ttlAt(w.clock.now())
	err := w.client.send(ctx, request{
		method: http.MethodPost,
		path:   "/v1/leases/" + l.ID + "/heartbeat",
		body:   map[string]any{"ttl": durationText(ttl), "checkpoint": checkpoint},
		limit:  &tryLimit{current: max(heartbeatLimit(ttl).current, tryTimeout), longest: defaultTimeout},
		prefer: fmt.Sprintf("sequence=%d", sequence),
	}, nil)
	if isLeaseLost(err) {
		return fmt.Errorf("%w: %w", ErrLeaseLost, err)
	}
	return err
}
