package campanile

import (
	"testing"
	"time"
)

// Eventually waits until a condition holds. It is exported for the tests outside the package.
func Eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("not in time:", what)
		}
	}
}

// SetClaimInterval shortens the time between two claims of a deployment.
func (a *App) SetClaimInterval(interval time.Duration) {
	a.claimInterval = interval
}
