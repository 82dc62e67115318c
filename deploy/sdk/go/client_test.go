package campanile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// serve starts a server with this handler, and returns its address.
func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestRequestIsRepeatedOnOtherNodesWithTheSameKey(t *testing.T) {
	var keys []string
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			keys = append(keys, r.Header.Get("Idempotency-Key"))
			w.WriteHeader(status)
			w.Write([]byte(body))
		}
	}
	client := &Client{Endpoints: []string{
		"http://127.0.0.1:1",
		serve(t, answer(503, `{"code": "no_quorum", "detail": "an election is in progress"}`)),
		serve(t, answer(200, `{"id": 7}`)),
	}}
	var result struct{ ID int }
	for range 2 {
		if err := client.Do(context.Background(), http.MethodPost, "/v1/x", nil, &result); err != nil || result.ID != 7 {
			t.Fatal(result, err)
		}
	}
	if len(keys) != 3 || keys[0] == "" || keys[0] != keys[1] || keys[1] == keys[2] {
		t.Errorf("the second request starts at the node that responded, with a new key: %q", keys)
	}
}

func TestRejectedRequestIsNotRepeated(t *testing.T) {
	client := &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(403)
		w.Write([]byte(`{"code": "forbidden", "detail": "the token can only read"}`))
	})}}
	var rejected *Error
	err := client.Do(context.Background(), http.MethodPost, "/v1/x", nil, nil)
	if !errors.As(err, &rejected) || rejected.Code != "forbidden" || rejected.Status != 403 {
		t.Error(err)
	}
}

func TestTokenFileIsReadAgainAfterA401(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Error(err)
		}
	}
	write("\ufeffold\r\n")
	t.Setenv("CAMPANILE_TOKEN_FILE", file)
	var tokens []string
	next := "new\n"
	client := &Client{Endpoints: []string{serve(t, func(w http.ResponseWriter, r *http.Request) {
		tokens = append(tokens, r.Header.Get("Authorization"))
		write(next)
		w.WriteHeader(401)
		w.Write([]byte(`{"code": "unauthenticated"}`))
	})}}
	err := client.Do(context.Background(), http.MethodGet, "/v1/x", nil, nil)
	if err == nil || strings.Join(tokens, ", ") != "Bearer old, Bearer new" {
		t.Error(err, tokens)
	}
	for _, next = range []string{"\xff\xfen\x00", "n\x00"} {
		for _, client := range []*Client{client, {Endpoints: client.Endpoints}} {
			if err := client.Do(context.Background(), http.MethodGet, "/v1/x", nil, nil); !errors.Is(err, errTokenEncoding) {
				t.Error(err)
			}
		}
	}
}

func TestEnvironmentNamesTheCertificates(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {}))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	client := func() *Client { return &Client{Endpoints: []string{server.URL}} }
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var untrusted *tls.CertificateVerificationError
	if err := client().Do(ctx, http.MethodGet, "/v1/x", nil, nil); !errors.As(err, &untrusted) {
		t.Error("a server of an unknown CA must be rejected:", err)
	}

	// The certificate of the test server is its own CA, and serves as client certificate too.
	own := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	for variable, block := range map[string]*pem.Block{
		"CAMPANILE_CA_FILE":   {Type: "CERTIFICATE", Bytes: own.Certificate[0]},
		"CAMPANILE_CERT_FILE": {Type: "CERTIFICATE", Bytes: own.Certificate[0]},
		"CAMPANILE_KEY_FILE":  {Type: "PRIVATE KEY", Bytes: key},
	} {
		file := filepath.Join(t.TempDir(), "file.pem")
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv(variable, file)
	}
	if err := client().Do(context.Background(), http.MethodGet, "/v1/x", nil, nil); err != nil {
		t.Error(err)
	}
}

func TestDeadlineEndsTheRetriesWithTheLastFailure(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	err := (&Client{Endpoints: []string{"127.0.0.1:1"}}).Do(ctx, http.MethodGet, "/v1/x", nil, nil)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "connection refused") {
		t.Error(err)
	}
}

func TestScheduleHasOnlyTheFieldsThatAreSet(t *testing.T) {
	for _, test := range []struct {
		schedule Schedule
		want     string
	}{
		{
			Schedule{Name: "hello", Every: 90 * time.Second},
			`{"labels":{"application":"shop"},"name":"hello","namespace":"default","payload":null,` +
				`"specs":[{"every":"90s0ms"}],"target":{"queue":{"name":"shop"}}}`,
		},
		{
			Schedule{Name: "auto", Every: time.Second, Overlap: Auto, Retry: Retry{Auto: true}},
			`{"labels":{"application":"shop"},"name":"auto","namespace":"default","overlap":"auto","payload":null,` +
				`"retry":{"auto":true},"specs":[{"every":"1s0ms"}],"target":{"queue":{"name":"shop"}}}`,
		},
		{
			Schedule{
				Name: "billing/run", Cron: "0 3 * * *", TimeZone: "Europe/Berlin", Queue: "batch", Priority: 5,
				Overlap: Skip, Payload: map[string]int{"year": 2026}, Retry: Retry{MaxAttempts: 2}, Deadline: time.Hour,
				CatchUp: CatchUp{Window: Unlimited, InQueue: true}, Labels: map[string]string{"team": "a"},
				Extra: map[string]any{"jitter": "auto"},
			},
			`{"catch_up":{"in_queue":true,"window":"unlimited"},"deadline":"3600s0ms","jitter":"auto",` +
				`"labels":{"application":"shop","team":"a"},"name":"run",` +
				`"namespace":"billing","overlap":"skip","payload":{"year":2026},"retry":{"max_attempts":2},` +
				`"specs":[{"cron":"0 3 * * *","time_zone":"Europe/Berlin"}],"target":{"queue":{"name":"batch","priority":5}}}`,
		},
	} {
		got, err := json.Marshal(test.schedule.definition("shop"))
		if err != nil || string(got) != test.want {
			t.Errorf("got  %s\nwant %s (%v)", got, test.want, err)
		}
	}
}
