package campanile

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	// keptOutput is the number of bytes that are kept at the start and at the end of an output.
	keptOutput = 64 << 10
	// maxReport is the maximum number of bytes of an output or an error that the cluster stores with a result.
	maxReport = 2 << 10
	// maxGapLine is the maximum length of the line that replaces bytes in a report.
	maxGapLine = 64
	// uploadInterval is the time between two uploads while the job runs.
	uploadInterval = 500 * time.Millisecond
	// lastUploadTime is the maximum time for uploading the rest after the job has ended.
	lastUploadTime = 5 * time.Second
	// maxUploads is the maximum number of requests in one upload. Two are usual: the start and the end of the output.
	maxUploads = 8
)

// An output collects what a job writes: the first 64 KiB, and at least the last 64 KiB.
type output struct {
	mutex sync.Mutex
	// Bytes in these slices never change, so that readers need no copy.
	head, tail []byte
	total      int64
	// uploaded is the offset of the next upload. Only one goroutine at a time uses it.
	uploaded int64
}

func (o *output) Write(text []byte) (int, error) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	head := min(len(text), keptOutput-len(o.head))
	o.head = append(o.head, text[:head]...)
	o.tail = append(o.tail, text[head:]...)
	// Remove old bytes only after as many new ones were written.
	if len(o.tail) > 2*keptOutput {
		o.tail = slices.Clone(o.tail[len(o.tail)-keptOutput:])
	}
	o.total += int64(len(text))
	return len(text), nil
}

// next returns the first kept bytes at or after an offset, and their own offset.
func (o *output) next(offset int64) (int64, []byte) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	if offset < int64(len(o.head)) {
		return offset, o.head[offset:]
	}
	offset = max(offset, o.total-int64(len(o.tail)))
	return offset, o.tail[len(o.tail)-int(o.total-offset):]
}

// text returns all bytes that are kept.
func (o *output) text() string {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	return string(o.head) + string(o.tail)
}

// report returns the part that is stored with the result: all of it, or the last whole lines below a line that says how
// much was left out. isComplete is false if the node needs an upload to have the whole output.
func (o *output) report() (text string, isComplete bool) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	all := string(o.head) + string(o.tail)
	text = strings.ToValidUTF8(all, "\uFFFD")
	if len(text) <= maxReport {
		return text, text == all
	}
	text = tail(text, maxReport-maxGapLine)
	if _, lines, _ := strings.Cut(text, "\n"); lines != "" {
		text = lines
	}
	leftOut := strconv.FormatInt(max(o.total-int64(len(text)), 0), 10)
	for i := len(leftOut) - 3; i > 0; i -= 3 {
		leftOut = leftOut[:i] + "," + leftOut[i:]
	}
	return fmt.Sprintf("[%s bytes left out]\n%s", leftOut, text), false
}

// tail returns the last bytes of a text, at most this many, without an incomplete character at the start.
func tail(text string, most int) string {
	text = text[max(0, len(text)-most):]
	for len(text) > 0 && !utf8.RuneStart(text[0]) {
		text = text[1:]
	}
	return text
}

// startUpload uploads the output of a running job. The returned function ends that, and uploads the rest unless the
// report of the result is enough.
func (w *worker) startUpload(ctx context.Context, l *lease) (finish func(within time.Duration)) {
	stop := startAfter(ctx, uploadInterval, func(running context.Context) {
		for ; running.Err() == nil; sleep(running, uploadInterval) {
			// An error that matters comes again in the last upload.
			_ = w.upload(running, l)
		}
	})
	return func(within time.Duration) {
		stop()
		if _, isComplete := l.output.report(); isComplete && l.output.uploaded == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		if err := w.upload(ctx, l); err != nil && !isLeaseLost(err) {
			w.client.logger().Warn("the end of the output was not uploaded", "firing", l.Firing, "error", err)
		}
	}
}

// upload sends the output that the node does not have yet.
func (w *worker) upload(ctx context.Context, l *lease) error {
	o := &l.output
	for count := range maxUploads {
		offset, part := o.next(o.uploaded)
		if len(part) == 0 {
			return nil
		}
		skip := offset > o.uploaded
		if skip && count == 0 {
			// This may be another node than before, which needs the start. Ask before bytes are left out.
			offset, part, skip = o.uploaded, []byte{}, false
		}
		var answer struct{ Next int64 }
		err := w.client.send(ctx, request{
			method:     http.MethodPut,
			path:       fmt.Sprintf("/v1/leases/%s/output?offset=%d&skip=%t", l.ID, offset, skip),
			body:       part,
			tryTimeout: tryTimeout,
		}, &answer)
		if err != nil {
			return err
		}
		o.uploaded = answer.Next
	}
	return nil
}
