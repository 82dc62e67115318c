package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// How long team B does each thing.
const disturbance = 12 * time.Second

// teams lets team B do one thing after the other, while team A gets a webhook each second from the same host.
func teams(c *cluster, report report) {
	b := &teamB{campanile: c.system.(*campanile), ended: make(chan struct{})}
	var lock sync.Mutex
	arrivals := map[int64]time.Time{}
	b.host = b.listen(func(request *http.Request) {
		at, err := time.Parse(time.RFC3339, request.Header.Get("Campanile-Scheduled-At"))
		must(err)
		lock.Lock()
		defer lock.Unlock()
		if _, isKnown := arrivals[at.Unix()]; !isKnown {
			arrivals[at.Unix()] = time.Now()
		}
	})
	defer b.close()
	must(b.onLeader("PUT", "/v1/schedules/a/beat", `{"specs":[{"every":"1s"}],"target":{"webhook":{"url":"`+b.host+`/a"}}}`))
	for _, thing := range b.things() {
		ctx, stop := context.WithTimeout(context.Background(), disturbance)
		first := time.Now().Unix() + 1
		thing.do(ctx)
		<-ctx.Done()
		stop()
		last, worst := time.Now().Unix(), 0.0
		for second := first; second <= last; second++ {
			// A lost webhook ends the run.
			waitFor("a webhook of A", func() bool {
				lock.Lock()
				defer lock.Unlock()
				worst = max(worst, arrivals[second].Sub(time.Unix(second, 0)).Seconds())
				return !arrivals[second].IsZero()
			})
		}
		if worst > 2 {
			printWarnings(c)
		}
		report("worst delay of A while B "+thing.name+", ms", worst*1000)
	}
}

// printWarnings shows what the nodes have complained about, because their logs are deleted with the cluster.
func printWarnings(c *cluster) {
	for node := range c.nodes {
		log, err := os.ReadFile(c.path(node, ".log"))
		must(err)
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, "WARN") {
				fmt.Fprint(os.Stderr, "node ", node, ": ", line)
			}
		}
	}
}

// teamB has the namespace b.
type teamB struct {
	*campanile
	// host is the receiver that it shares with A.
	host    string
	servers []*httptest.Server
	// ended releases the requests that hang.
	ended chan struct{}
}

type thing struct {
	name string
	do   func(context.Context)
}

// things are in an order in which what one leaves behind makes the next no easier.
func (b *teamB) things() []thing {
	return []thing{
		{"does nothing", func(context.Context) {}},
		{"sets timers", func(ctx context.Context) {
			for first := 1; ctx.Err() == nil; first += 20_000 {
				must(b.flood(first, first+19_999))
			}
		}},
		{"has 15,000 due timers without a worker", func(context.Context) { b.due("idle", `{"queue":{"name":"b"}}`, 15_000) }},
		{"has 50,000 due webhooks", func(context.Context) { b.due("many", webhook(b.host+"/b"), 50_000) }},
		{"runs a backfill of each minute of a year", func(context.Context) {
			must(b.onLeader("PUT", "/v1/schedules/b/past", `{"specs":[{"every":"1m"}],"target":`+webhook(b.host+"/b")+"}"))
			after := time.Now().AddDate(-1, 0, 0).UTC().Format(time.RFC3339)
			must(b.onLeader("POST", "/v1/backfills", `{"schedule":"b/past","after":"`+after+`"}`))
		}},
		{"reads big lists with 16 clients", func(ctx context.Context) { b.read(ctx, 16, "/v1/firings?namespace=b&limit=1000") }},
		{"exports the ledger", func(ctx context.Context) { b.read(ctx, 2, "/v1/ledger/export") }},
		{"has a hanging path on the same host", func(context.Context) { b.hang("path", b.host, 100) }},
		{"has four hanging hosts", func(context.Context) {
			for host := range 4 {
				b.hang("host-"+strconv.Itoa(host), b.listen(nil), 300)
			}
		}},
	}
}

// listen starts a receiver. It calls ofA for the path /a, and never answers /hang.
func (b *teamB) listen(ofA func(*http.Request)) string {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		switch request.URL.Path {
		case "/a":
			ofA(request)
		case "/hang":
			<-b.ended
		}
	}))
	b.servers = append(b.servers, server)
	return server.URL
}

func (b *teamB) close() {
	close(b.ended)
	for _, server := range slices.Backward(b.servers) {
		server.Close()
	}
}

func webhook(url string) string { return `{"webhook":{"url":"` + url + `"}}` }

// due sets timers that all fire in three seconds.
func (b *teamB) due(name, target string, count int) {
	schedule, at := "/v1/schedules/b/"+name, time.Now().Add(3*time.Second)
	must(b.onLeader("PUT", schedule, `{"specs":[],"target":`+target+"}"))
	must(b.setAllOf(schedule+"/timers", 1, count, func(int) time.Time { return at }))
}

func (b *teamB) hang(name, host string, count int) {
	for schedule := range 6 {
		b.due(fmt.Sprintf("%s-%d", name, schedule), webhook(host+"/hang"), count)
	}
}

// read repeats a request until ctx is done.
func (b *teamB) read(ctx context.Context, clients int, path string) {
	must(inParallel(clients, 1, clients, func(int) error {
		for ctx.Err() == nil {
			response, err := b.http.Get("http://" + b.api[b.leads.Load()] + path)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, response.Body)
			response.Body.Close()
			if err != nil || !strings.HasPrefix(response.Status, "200") {
				return fmt.Errorf("GET %s: %s, %v", path, response.Status, err)
			}
		}
		return nil
	}))
}
