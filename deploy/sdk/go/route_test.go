package campanile

import (
	"context"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A namedNode is at one address of a name. It responds with that address and the Host of the request.
type namedNode struct {
	*httptest.Server
	isSilent, isFailing atomic.Bool
	// requests leaves out the health checks.
	requests atomic.Int64
}

// lookupOf returns a resolver whose addresses have another order each time.
func lookupOf(addresses ...string) lookupFunc {
	var lookups atomic.Int64
	return func(context.Context, string) (found []net.IPAddr, _ error) {
		for _, address := range rotated(addresses, int(lookups.Add(1)-1)%len(addresses)) {
			found = append(found, net.IPAddr{IP: net.ParseIP(address)})
		}
		return found, nil
	}
}

// nodesOfOneName starts three servers with TLS. Their certificate has the name of the endpoint, but not their addresses.
func nodesOfOneName(t *testing.T) (client *Client, nodes []*namedNode) {
	addresses, port := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}, "0"
	for _, address := range addresses {
		listener, err := net.Listen("tcp", net.JoinHostPort(address, port))
		if err != nil {
			t.Skip("this system has only one loopback address:", err)
		}
		_, port, _ = net.SplitHostPort(listener.Addr().String())
		node := &namedNode{}
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/readyz" {
				node.requests.Add(1)
			}
			switch {
			case node.isSilent.Load():
				<-r.Context().Done()
			case node.isFailing.Load():
				w.WriteHeader(http.StatusServiceUnavailable)
			case r.URL.Path == "/readyz":
				fmt.Fprint(w, readyText)
			default:
				fmt.Fprintf(w, `"%s %s"`, address, strings.TrimSuffix(r.Host, ":"+port))
			}
		})
		node.Server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		node.StartTLS()
		t.Cleanup(node.Close)
	}
	file := filepath.Join(t.TempDir(), "ca.pem")
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: nodes[0].Certificate().Raw})
	if err := os.WriteFile(file, authority, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CAMPANILE_CA_FILE", file)
	return &Client{Endpoints: []string{"https://example.com:" + port}, lookup: lookupOf(addresses...)}, nodes
}

// ask returns the response to a request. With a limit of an hour, only a health check can leave a silent node.
func ask(t *testing.T, client *Client, limit time.Duration) (response string) {
	ctx, cancel := withDefaultTimeout(context.Background())
	defer cancel()
	if err := client.send(ctx, request{method: http.MethodGet, path: "/", tryTimeout: limit}, &response); err != nil {
		t.Error(err)
	}
	return response
}

func expectResponse(t *testing.T, client *Client, want string) {
	t.Helper()
	if got := ask(t, client, time.Hour); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestClientLeavesSilentAddressesAndKeepsTheNameForTLS(t *testing.T) {
	client, nodes := nodesOfOneName(t)
	expectResponse(t, client, "127.0.0.2 example.com")
	nodes[0].isSilent.Store(true)
	nodes[1].isSilent.Store(true)
	for range 2 {
		expectResponse(t, client, "127.0.0.4 example.com")
	}
	got := []int64{nodes[0].requests.Load(), nodes[1].requests.Load(), nodes[2].requests.Load()}
	if !slices.Equal(got, []int64{2, 0, 2}) {
		t.Error("requests by address:", got)
	}
}

func TestFailedTryMovesToTheNextAddressThatAccepts(t *testing.T) {
	client, nodes := nodesOfOneName(t)
	nodes[0].isFailing.Store(true)
	nodes[1].Close()
	for range 2 {
		expectResponse(t, client, "127.0.0.4 example.com")
	}
	if got := nodes[0].requests.Load(); got != 1 {
		t.Error("requests to the first address:", got)
	}
}

func TestWaitingRequestLeavesASilentAddressAfterAnotherRequestHas(t *testing.T) {
	client, nodes := nodesOfOneName(t)
	nodes[0].isSilent.Store(true)
	waiting := make(chan string)
	go func() { waiting <- ask(t, client, time.Hour) }()
	Eventually(t, "the first request", func() bool { return nodes[0].requests.Load() > 0 })
	if ask(t, client, 300*time.Millisecond) == "" || <-waiting == "" {
		t.Error("a request has no response")
	}
}

func TestCustomHTTPClientWarnsOfANameWithSeveralNodes(t *testing.T) {
	one, two := []string{"cluster.test"}, []string{"a.test", "b.test"}
	for _, test := range []struct {
		endpoints []string
		addresses string
		http      *http.Client
		warns     bool
	}{
		{one, "192.0.2.1 192.0.2.2", &http.Client{}, true},
		{one, "2001:db8::1 2001:db8::2", &http.Client{}, true},
		{one, "192.0.2.1 2001:db8::1", &http.Client{}, false},
		{one, "127.0.0.1 127.0.0.2", &http.Client{}, false},
		{two, "192.0.2.1 192.0.2.2", &http.Client{}, false},
		{one, "192.0.2.1 192.0.2.2", nil, false},
	} {
		var log strings.Builder
		client := &Client{Endpoints: test.endpoints, HTTPClient: test.http, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		client.lookup = lookupOf(strings.Fields(test.addresses)...)
		// This sends no request.
		client.warnOfSharedName(context.Background())
		if strings.Contains(log.String(), "list each node") != test.warns {
			t.Errorf("%+v: %q", test, &log)
		}
	}
}
