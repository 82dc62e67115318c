package campanile

import (
	"context"
	"net/http"
)

// tokenWaitKey is the key of the application in the context of a run with [App.WaitForToken].
type tokenWaitKey struct{}

// waitsForToken reports whether a request failed because of its token, and belongs to a run that treats this as an
// outage. Before the first successful request for jobs, a rejected token is a mistake in the configuration.
func (c *Client) waitsForToken(ctx context.Context, err error) bool {
	app, _ := ctx.Value(tokenWaitKey{}).(*App)
	return app != nil && app.client() == c && hasStatus(err, http.StatusUnauthorized) && app.health.hasStarted()
}

// noteRejectedToken logs the start of an outage that a rejected token causes.
func (c *Client) noteRejectedToken(err error) {
	wasRejected := c.isTokenRejected.Swap(true)
	if !wasRejected {
		c.logger().Error("the cluster rejects the token, so no job starts until the token file has a valid one",
			"error", err)
	}
}
