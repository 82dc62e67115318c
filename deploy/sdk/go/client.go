package campanile

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// userAgent has the version of this package.
	userAgent = "campanile-go/0.6.0"
	// defaultEndpoint is the address of `campanile serve --dev`.
	defaultEndpoint = "http://127.0.0.1:7700"
	// defaultTimeout limits a request with its retries, unless its context has a deadline.
	defaultTimeout = 30 * time.Second
	// tryTimeout limits one try of a request. A node answers a write within 10 seconds.
	tryTimeout = 10 * time.Second
	// minTryTimeout is the shortest limit of one try of a heartbeat or a report.
	minTryTimeout = 500 * time.Millisecond
	// The waits between two rounds over the endpoints grow from firstWait to longestWait. After an outage, a lease has
	// only 10 seconds left.
	firstWait   = 100 * time.Millisecond
	longestWait = 2 * time.Second
	// maxResponse is the size of a page of 1,000 large definitions.
	maxResponse = 128 << 20
	// maxPreallocated limits the memory that a response gets for its Content-Length, before its bytes have arrived.
	maxPreallocated = 1 << 20
)

// DefaultClient is the client of each [App] that has no other one.
var DefaultClient = &Client{}

// A Client sends requests to a cluster. If a node does not respond, or the cluster elects a leader, it repeats the
// request on the next node. The zero value is ready to use. Do not change a client after its first request.
type Client struct {
	// Endpoints are the addresses of the nodes, such as "http://node1:7700". The default is the environment variable
	// CAMPANILE_ENDPOINT, a list with commas, or else "http://127.0.0.1:7700".
	Endpoints []string
	// Token is the token of the cluster. The default is the content of the file that the environment variable
	// CAMPANILE_TOKEN_FILE names. The client reads the file again if the cluster rejects the token.
	Token string
	// HTTPClient replaces the default HTTP client. Set no Timeout: a request for work waits 20 seconds. The default uses
	// no proxy and follows no redirect, so that only the endpoints receive the token. For https, it trusts the CAs of
	// the system and those in the file that CAMPANILE_CA_FILE names. CAMPANILE_CERT_FILE and CAMPANILE_KEY_FILE name the
	// client certificate, if the cluster requires one.
	//
	// Only the default fails over between the addresses of one name. With your own, list each node in Endpoints.
	HTTPClient *http.Client
	// Logger receives the messages of the client and its applications. The default is [slog.Default].
	Logger *slog.Logger

	// lookup replaces the resolver in tests.
	lookup      lookupFunc
	nameWarning sync.Once
	// isTokenRejected is true while an application waits for a valid token, until the token changes or a node accepts it.
	isTokenRejected atomic.Bool

	setup sync.Once
	// The fields below are the configuration after setup.
	err       error
	endpoints []string
	states    []*endpointState
	tokenFile string
	// token is a string.
	token atomic.Value
	// preferred is the index of the endpoint that responded last. Requests start there.
	preferred atomic.Int64
}

// Do sends a request of the HTTP API, and decodes the response into result. Both body and result can be nil.
//
// Do repeats the request until a node responds or ctx is done; without a deadline in ctx, for 30 seconds. All tries
// have the same Idempotency-Key, so the cluster executes the request once. If the cluster rejects it, the error is an
// [*Error].
func (c *Client) Do(ctx context.Context, method, path string, body, result any) error {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	return c.send(ctx, request{method: method, path: path, body: body}.repeatable(), result)
}

func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// An encodedJSON is the body of a request that needs no further encoding.
type encodedJSON []byte

// A request can be sent more than once.
type request struct {
	method, path string
	// body is sent as JSON, and a slice of bytes as it is.
	body any
	// key is the Idempotency-Key. It is empty if a repeated request changes nothing.
	key        string
	tryTimeout time.Duration
	// limit, if set, replaces tryTimeout.
	limit *tryLimit
	// until is the end of the retries, after one try of each endpoint. If it is zero, only the context ends them.
	until time.Time
	// grace lets a try continue this long after the context is done.
	grace time.Duration
	// isBackground keeps a success from directing other requests to its node, which may respond without a quorum.
	isBackground bool
	// ifAbsent makes the request fail if the resource exists.
	ifAbsent bool
	// traceparent, if set, is the header with the trace context.
	traceparent string
	// prefer, if set, is the header Prefer.
	prefer string
	// session, if set, is the id under which the cluster records the leases of the response.
	session string
	// onFailure, if set, is called each time that all endpoints have failed.
	onFailure func(error)
	// onSuccess, if set, gets the header of the successful response.
	onSuccess func(http.Header)
}

// A tryLimit is the time limit for one node. It doubles after each round over the endpoints in which a try has timed
// out, because the cluster may be slow. Only one request at a time can use it.
type tryLimit struct {
	current, longest time.Duration
	hasTimedOut      bool
	// triedAt is the start of the last try.
	triedAt time.Time
}

func (l *tryLimit) endRound() {
	if l.hasTimedOut {
		l.current = max(l.current, min(2*l.current, l.longest))
	}
	l.hasTimedOut = false
}

// repeatable returns the request with the usual time limit of a try, and a new key if it writes.
func (r request) repeatable() request {
	r.tryTimeout = tryTimeout
	if r.method != http.MethodGet {
		r.key = newKey()
	}
	return r
}

// checkPath refuses a path of the API with a name that has no escape, and would select another route.
func checkPath(path string) error {
	path, _, _ = strings.Cut(path, "?")
	names, isAPI := strings.CutPrefix(path, "/v1/")
	if !isAPI {
		return nil
	}
	for _, name := range strings.Split(names, "/") {
		if name == "" || name == "." || name == ".." {
			return fmt.Errorf("campanile: the name %q cannot be part of a URL", name)
		}
	}
	return nil
}

// send tries one endpoint after the other until one responds. It returns errors that a retry cannot fix at once.
func (c *Client) send(ctx context.Context, r request, result any) error {
	if c.setup.Do(c.configure); c.err != nil {
		return c.err
	}
	if err := checkPath(r.path); err != nil {
		return err
	}
	var body []byte
	switch given := r.body.(type) {
	case nil:
	case []byte:
		body = given
	case encodedJSON:
		body = given
	default:
		var err error
		if body, err = encodeJSON(given); err != nil {
			return fmt.Errorf("campanile: cannot write the request as JSON: %w", err)
		}
	}
	limit := cmp.Or(r.limit, &tryLimit{current: r.tryTimeout})
	defer limit.endRound()
	var failure error
	index, wait := int(c.preferred.Load()), firstWait
	for try := 0; ctx.Err() == nil; try++ {
		if try > 0 && try%len(c.endpoints) == 0 {
			limit.endRound()
			if r.onFailure != nil {
				r.onFailure(failure)
			}
			// A random part keeps workers from retrying at the same moment.
			pause := wait/2 + mathrand.N(wait/2)
			if !r.until.IsZero() && time.Until(r.until) < pause {
				return failure
			}
			// An election takes less than a second, and is not worth a warning.
			if wait > time.Second && wait < longestWait {
				c.logger().Warn("no node accepts the request, retrying", "path", r.path, "error", failure)
			}
			sleep(ctx, pause)
			wait = min(2*wait, longestWait)
		}
		r.tryTimeout, limit.triedAt = limit.current, time.Now()
		via := c.states[index].route.Load()
		err := c.try(ctx, index, via, r, body, result)
		if err == nil {
			if !r.isBackground {
				c.preferred.Store(int64(index))
			}
			return nil
		}
		if c.waitsForToken(ctx, err) {
			c.noteRejectedToken(err)
		} else if !isTemporary(err) {
			return err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			limit.hasTimedOut = true
		}
		next := (index + 1) % len(c.endpoints)
		var unhealthy *unhealthyError
		if errors.As(err, &unhealthy) {
			next = unhealthy.replacement
		}
		// The retry can be a long poll, so other requests must not wait for its success to leave this endpoint.
		if ctx.Err() == nil {
			c.preferred.CompareAndSwap(int64(index), int64(next))
			c.states[index].leave(via)
		}
		index = next
		// The error of a try that ctx has ended does not describe the cluster.
		if failure == nil || ctx.Err() == nil {
			failure = err
		}
	}
	if failure == nil {
		return fmt.Errorf("campanile: %w", context.Cause(ctx))
	}
	return fmt.Errorf("campanile: no answer in time: %w (%w)", failure, context.Cause(ctx))
}

// try sends a request to one endpoint.
func (c *Client) try(ctx context.Context, index int, via *route, r request, body []byte, result any) error {
	endpoint, state := c.endpoints[index], c.states[index]
	if r.grace > 0 && ctx.Err() == nil {
		var cancel context.CancelFunc
		ctx, cancel = withGrace(ctx, r.grace)
		defer cancel()
	}
	ctx, cancel := context.WithTimeout(ctx, r.tryTimeout)
	defer cancel()
	ctx, stop := c.whileHealthy(ctx, index, via)
	defer stop()
	httpRequest, err := http.NewRequestWithContext(ctx, r.method, endpoint+r.path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("campanile: %w", err)
	}
	httpRequest.Header.Set("Content-Type", "application/json")
	if _, ok := r.body.([]byte); ok {
		httpRequest.Header.Set("Content-Type", "application/octet-stream")
	}
	if r.key != "" {
		httpRequest.Header.Set("Idempotency-Key", r.key)
	}
	if r.ifAbsent {
		httpRequest.Header.Set("If-None-Match", "*")
	}
	if r.prefer != "" {
		httpRequest.Header.Set("Prefer", r.prefer)
	}
	if r.session != "" {
		httpRequest.Header.Set("Campanile-Session", r.session)
	}
	if r.traceparent != "" {
		httpRequest.Header.Set("Traceparent", r.traceparent)
	}
	httpRequest.Header.Set("User-Agent", userAgent)
	token := c.token.Load().(string)
	if token != "" {
		httpRequest.Header.Set("Authorization", "Bearer "+token)
	}
	// A long poll that began before the revocation can still succeed, and /readyz needs no token.
	testsToken := c.isTokenRejected.Load() && strings.HasPrefix(r.path, "/v1/")
	response, err := via.http.Do(httpRequest)
	if err != nil {
		return noResponse(ctx, err)
	}
	defer response.Body.Close()
	answer, err := readBody(response)
	isSuccess := response.StatusCode >= 200 && response.StatusCode <= 299
	// Decoding finds a cut too, so a large result needs no second pass.
	isDecoded := isSuccess && result != nil && len(answer) > 0
	if err == nil && !isDecoded && isCutShort(r.method, response, answer) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return incompleteResponse(ctx, endpoint, err)
	}
	if response.StatusCode == http.StatusUnauthorized {
		if err := c.readToken(); errors.Is(err, errTokenEncoding) {
			return err
		}
		if c.token.Load() != token {
			c.isTokenRejected.Store(false)
			return c.try(ctx, index, via, r, body, result)
		}
	}
	if !isSuccess {
		return readError(endpoint, response.StatusCode, answer)
	}
	// A proxy can remove the header, so its absence counts only where it has been seen. A custom HTTP client can
	// replace any response.
	if response.Header.Get("Campanile-Applied-Index") != "" {
		state.hasIdentified.Store(c.HTTPClient == nil)
	} else if state.hasIdentified.Load() || len(answer) > 0 && string(answer) != readyText && !json.Valid(answer) {
		return foreignResponse(endpoint, response.StatusCode)
	}
	if testsToken {
		c.isTokenRejected.Store(false)
	}
	if isDecoded {
		err = json.Unmarshal(answer, result)
	}
	if err != nil && isCutShort(r.method, response, answer) {
		return incompleteResponse(ctx, endpoint, err)
	}
	if err != nil {
		return fmt.Errorf("campanile: the response of %s has an unexpected format: %w", endpoint, err)
	}
	if r.onSuccess != nil {
		r.onSuccess(response.Header)
	}
	return nil
}

// readBody is [io.ReadAll] with a buffer of the announced size, because a growing one is copied several times.
func readBody(response *http.Response) ([]byte, error) {
	size := min(max(response.ContentLength, 0), maxPreallocated)
	body := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err := body.ReadFrom(io.LimitReader(response.Body, maxResponse))
	return body.Bytes(), err
}

// isCutShort reports whether a body must be JSON, and is not. HTTP itself does not show this if a proxy ends a body by
// closing the connection, or passes on the part of a response that it has received.
func isCutShort(method string, response *http.Response, body []byte) bool {
	status := response.StatusCode
	if method == http.MethodHead || status == http.StatusNoContent || status == http.StatusNotModified {
		return false
	}
	mediaType, _, _ := strings.Cut(response.Header.Get("Content-Type"), ";")
	isJSON := mediaType == "application/json" || mediaType == "application/problem+json"
	// A node names the type of each result, so these headers are incomplete.
	lacksType := mediaType == "" && status == http.StatusOK && response.Header.Get("Campanile-Applied-Index") != ""
	return (isJSON || lacksType) && len(body) < maxResponse && !json.Valid(body)
}

func (c *Client) configure() {
	endpoints := c.Endpoints
	if len(endpoints) == 0 {
		endpoints = strings.Split(cmp.Or(os.Getenv("CAMPANILE_ENDPOINT"), defaultEndpoint), ",")
	}
	for _, endpoint := range endpoints {
		endpoint = strings.TrimRight(strings.TrimSpace(endpoint), "/")
		if !strings.Contains(endpoint, "://") {
			endpoint = "http://" + endpoint
		}
		c.endpoints = append(c.endpoints, endpoint)
	}
	c.token.Store(c.Token)
	if c.Token == "" {
		c.tokenFile = os.Getenv("CAMPANILE_TOKEN_FILE")
	}
	if err := c.readToken(); err != nil {
		c.err = fmt.Errorf("campanile: cannot read the token: %w", err)
	}
	certificates, err := readCertificates()
	if err != nil && c.HTTPClient == nil {
		c.err = fmt.Errorf("campanile: cannot read the certificates: %w", err)
	}
	if c.lookup == nil {
		c.lookup = net.DefaultResolver.LookupIPAddr
	}
	for range c.endpoints {
		state := &endpointState{}
		if c.HTTPClient != nil {
			state.route.Store(newCustomRoute(c.HTTPClient))
		} else {
			state.route.Store(newRoute(certificates, c.lookup, nil))
		}
		c.states = append(c.states, state)
	}
}

var errTokenEncoding = &Error{
	Status: http.StatusUnauthorized,
	Code:   "unauthenticated",
	Detail: "the token file is not one line of ASCII; if its encoding is UTF-16, save it as UTF-8",
}

// readToken reads the token from its file, if it has one. An empty file changes nothing.
func (c *Client) readToken() error {
	if c.tokenFile == "" {
		return nil
	}
	content, err := os.ReadFile(c.tokenFile)
	token := strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return errTokenEncoding
	}
	if err == nil && token != "" {
		c.token.Store(token)
	}
	return err
}

// readCertificates reads the files that the environment names.
func readCertificates() (*tls.Config, error) {
	config := &tls.Config{}
	if file := os.Getenv("CAMPANILE_CA_FILE"); file != "" {
		authorities, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		// Without the CAs of the system, those of the file are enough.
		if config.RootCAs, err = x509.SystemCertPool(); err != nil {
			config.RootCAs = x509.NewCertPool()
		}
		if !config.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, errors.New(file + " contains no certificate in PEM format")
		}
	}
	if file := os.Getenv("CAMPANILE_CERT_FILE"); file != "" {
		certificate, err := tls.LoadX509KeyPair(file, os.Getenv("CAMPANILE_KEY_FILE"))
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}

func (c *Client) logger() *slog.Logger {
	return cmp.Or(c.Logger, slog.Default())
}

// encodeJSON is [json.Marshal] without escapes for HTML, which would change the bytes of a payload.
func encodeJSON(value any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}

// newKey returns a random key for a request or a timer.
func newKey() string {
	key := make([]byte, 16)
	if _, err := rand.Read(key); err != nil {
		panic("campanile: the system has no random numbers: " + err.Error())
	}
	return hex.EncodeToString(key)
}

// sleep waits for d, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
