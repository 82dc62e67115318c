//go:build !linux

package campanile

import "time"

// continuousClock reads the wall clock. Setting it forward also counts as a suspension, which errs on the safe side.
func continuousClock() time.Duration {
	return time.Duration(time.Now().UnixNano())
}
