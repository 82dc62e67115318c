package campanile

import "time"

// SetClaimInterval shortens the time between two claims of a deployment.
func (a *App) SetClaimInterval(interval time.Duration) {
	a.claimInterval = interval
}
