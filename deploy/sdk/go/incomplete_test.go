package campanile

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
)

// serveBytes returns a client whose node sends the first text and closes the connection, and then sends the second one.
// The returned function sets the texts, and returns the keys of the requests since its last call.
func serveBytes(t *testing.T) (*Client, func(first, second string) []string) {
	var mutex sync.Mutex
	var texts [2]string
	var keys []string
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			io.WriteString(w, readyText)
			return
		}
		io.Copy(io.Discard, r.Body)
		mutex.Lock()
		defer mutex.Unlock()
		connection, _, _ := w.(http.Hijacker).Hijack()
		defer connection.Close()
		io.WriteString(connection, texts[min(len(keys), 1)])
		keys = append(keys, r.Header.Get("Idempotency-Key"))
	})
	// With a second endpoint, a retry needs no pause.
	return &Client{Endpoints: []string{endpoint, endpoint}}, func(first, second string) []string {
		mutex.Lock()
		defer mutex.Unlock()
		before := keys
		texts, keys = [2]string{first, second}, nil
		return before
	}
}

func rawHead(status string, headers ...string) string {
	lines := slices.Concat([]string{"HTTP/1.1 " + status, "campanile-applied-index: 7", "connection: close"}, headers)
	return strings.Join(lines, "\r\n") + "\r\n\r\n"
}

func TestResponseThatIsCutAtAnyByteIsRepeatedWithTheSameKey(t *testing.T) {
	const body, problem = `[{"lease":"lse_1"}]`, `{"code":"too_large"}`
	const typed = "content-type: application/json"
	for name, whole := range map[string]string{
		"with a length":   rawHead("200 OK", typed, fmt.Sprint("content-length: ", len(body))) + body,
		"chunked":         rawHead("200 OK", typed, "transfer-encoding: chunked") + fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body),
		"close-delimited": rawHead("200 OK", typed) + body,
		"without a type":  rawHead("200 OK") + body,
		"without a body":  rawHead("204 No Content", typed),
		"rejection":       rawHead("413 Content Too Large", "content-type: application/problem+json") + problem,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, respond := serveBytes(t)
			for cut := range len(whole) + 1 {
				var leases []lease
				for _, result := range []any{nil, &leases} {
					respond(whole[:cut], whole)
					err := client.Do(context.Background(), http.MethodPost, "/v1/x", nil, result)
					if (name == "rejection") != hasCode(err, "too_large") || name != "rejection" && err != nil {
						t.Fatalf("%q: %v", whole[:cut], err)
					}
					keys := respond("", "")
					if isRepeated := len(keys) == 2 && keys[0] == keys[1]; isRepeated != (cut < len(whole)) {
						t.Fatalf("%q: %q", whole[:cut], keys)
					}
				}
				if strings.Contains(whole, body) && len(leases) != 1 {
					t.Fatalf("%q: %v", whole[:cut], leases)
				}
			}
		})
	}
}

func TestCompleteResponseWithoutJSONIsNotRepeated(t *testing.T) {
	client, respond := serveBytes(t)
	for whole, method := range map[string]string{
		rawHead("200 OK", "content-type: text/plain") + "OK":                     http.MethodPost,
		rawHead("200 OK", "content-type: text/plain"):                            http.MethodGet,
		rawHead("200 OK", "content-type: application/json", "content-length: 9"): http.MethodHead,
	} {
		respond(whole, whole)
		err := client.Do(context.Background(), method, "/v1/x", nil, nil)
		if keys := respond("", ""); err != nil || len(keys) != 1 {
			t.Errorf("%q: %v, %q", whole, err, keys)
		}
	}
}
