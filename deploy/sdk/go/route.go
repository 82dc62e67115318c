package campanile

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	// connectTimeout limits a lookup and a connection together. A running node accepts a connection immediately.
	connectTimeout = 3 * time.Second
	// connectHeadStart is how long one address can take before the next one is tried too, as in [net.Dialer].
	connectHeadStart = 300 * time.Millisecond
)

// A lookupFunc returns the addresses of a name.
type lookupFunc func(ctx context.Context, host string) ([]net.IPAddr, error)

// A route holds the connections to one endpoint.
//
// A name can have an address for each node. All connections of a route go to the same one, so that a health check tests
// the node for which the requests wait. To leave that node, the client replaces the route.
type route struct {
	http *http.Client
	// lastCheck holds one value. A request takes it out while it checks for all that wait.
	lastCheck chan healthCheck

	tls    *tls.Config
	lookup lookupFunc
	mutex  sync.Mutex
	// addresses are those of the last lookup, in the order in which they are tried. A custom HTTP client leaves it empty.
	addresses []string
}

// newCustomRoute returns a route that leaves the choice of the address to an HTTP client.
func newCustomRoute(client *http.Client) *route {
	r := &route{http: client, lastCheck: make(chan healthCheck, 1)}
	r.lastCheck <- healthCheck{}
	return r
}

func newRoute(certificates *tls.Config, lookup lookupFunc, addresses []string) *route {
	r := newCustomRoute(&http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	})
	r.tls, r.lookup, r.addresses = certificates, lookup, addresses
	r.http.Transport = &http.Transport{
		TLSClientConfig:     certificates,
		DialContext:         r.dial,
		MaxIdleConnsPerHost: 100,
		// Nodes close a connection after 120 seconds without a request.
		IdleConnTimeout: 90 * time.Second,
	}
	return r
}

// alternatives returns a new route for each other address of the name, the next one first.
func (r *route) alternatives() (others []*route) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for first := 1; first < len(r.addresses); first++ {
		others = append(others, newRoute(r.tls, r.lookup, rotated(r.addresses, first)))
	}
	return others
}

// dial connects to the first address of a name that accepts, and keeps to that address.
func (r *route) dial(ctx context.Context, network, target string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	host, port, err := net.SplitHostPort(target)
	if err != nil {
		return nil, err
	}
	found, err := r.lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	addresses := r.update(found)
	if len(addresses) == 0 {
		return nil, &net.DNSError{Err: "no address", Name: host}
	}
	connection, position, err := dialFirst(ctx, network, addresses, port)
	if position > 0 {
		r.mutex.Lock()
		r.addresses = rotated(addresses, position)
		r.mutex.Unlock()
		r.http.CloseIdleConnections()
	}
	return connection, err
}

// update takes the result of a lookup. Known addresses keep their order, because DNS servers shuffle them.
func (r *route) update(found []net.IPAddr) []string {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	addresses := slices.DeleteFunc(slices.Clone(r.addresses), func(known string) bool {
		return !slices.ContainsFunc(found, func(address net.IPAddr) bool { return address.String() == known })
	})
	for _, address := range found {
		if !slices.Contains(addresses, address.String()) {
			addresses = append(addresses, address.String())
		}
	}
	r.addresses = addresses
	return addresses
}

// dialFirst returns the first connection that is accepted, with the position of its address, or else the first error.
// The caller must cancel ctx afterwards, which ends the other tries.
func dialFirst(ctx context.Context, network string, addresses []string, port string) (net.Conn, int, error) {
	type result struct {
		connection net.Conn
		position   int
		err        error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	try := func(position int) {
		connection, err := new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(addresses[position], port))
		select {
		case results <- result{connection, position, err}:
		case <-returned:
			if err == nil {
				connection.Close()
			}
		}
	}
	var failures []error
	for started := 0; len(failures) < len(addresses); {
		var headStart <-chan time.Time
		if started < len(addresses) {
			go try(started)
			started++
			headStart = time.After(connectHeadStart)
		}
		select {
		case got := <-results:
			if got.err == nil {
				return got.connection, got.position, nil
			}
			failures = append(failures, got.err)
		case <-headStart:
		}
	}
	return nil, 0, failures[0]
}

func rotated(addresses []string, first int) []string {
	return slices.Concat(addresses[first:], addresses[:first])
}

// warnOfSharedName warns if a custom HTTP client may keep asking a silent node, although its name has others.
func (c *Client) warnOfSharedName(ctx context.Context) {
	if c.setup.Do(c.configure); c.HTTPClient == nil || len(c.endpoints) != 1 {
		return
	}
	endpoint, err := url.Parse(c.endpoints[0])
	if err != nil {
		return
	}
	// Requests report a lookup that fails.
	found, _ := c.lookup(ctx, endpoint.Hostname())
	// One machine can have an address of each family.
	var v4, v6 int
	for _, address := range found {
		switch {
		case address.IP.IsLoopback():
		case address.IP.To4() != nil:
			v4++
		default:
			v6++
		}
	}
	if max(v4, v6) > 1 {
		c.logger().Warn("the only endpoint has several addresses, and a custom HTTPClient does not fail over between them: "+
			"list each node as an endpoint", "host", endpoint.Hostname())
	}
}
