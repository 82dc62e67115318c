package campanile

import (
	"net/http"
	"slices"
	"strings"
	"sync"
)

// maxNamespaces is the maximum number of namespaces that a request for leases can name.
const maxNamespaces = 32

// servedNamespaces are those in which a worker asks for firings. Staging has the same queue as production, so only the
// namespaces keep them apart.
type servedNamespaces struct {
	listed []string
	// prefer asks the node to add the schedules that the application has created in other namespaces.
	prefer string

	mutex sync.Mutex
	// own has lists of the application's namespaces, the longest first. A token may not allow each of them.
	own [][]string
}

func (a *App) servedNamespaces() *servedNamespaces {
	if a.Namespaces != nil {
		return &servedNamespaces{listed: a.Namespaces}
	}
	var declared []string
	for _, schedule := range a.schedules {
		namespace, _, _ := strings.Cut(schedule.Name, "/")
		declared = append(declared, namespace)
	}
	served := &servedNamespaces{prefer: "include-owned"}
	for _, names := range [][]string{append([]string{a.namespace()}, declared...), declared} {
		slices.Sort(names)
		if names = slices.Compact(names); len(names) <= maxNamespaces {
			served.own = append(served.own, names)
		}
	}
	return served
}

// names returns the namespaces for the next request. Without any, the token decides.
func (s *servedNamespaces) names() []string {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(s.own) == 0 {
		return s.listed
	}
	return s.own[0]
}

// fallBack reports whether a request with fewer namespaces can succeed after one with these has failed. Several
// requests can fail with the same ones.
func (s *servedNamespaces) fallBack(refused []string, err error) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.listed != nil || len(refused) == 0 || !hasStatus(err, http.StatusForbidden) {
		return false
	}
	s.own = slices.DeleteFunc(s.own, func(names []string) bool { return len(names) >= len(refused) })
	return true
}
