// Package invariant lets the core check itself in test builds, which have the tag tidemark_invariants. Every check stands behind
// `if invariant.Enabled`, so the compiler leaves it out of other builds.
//
// A check states what the code itself must keep true, whatever a client, a peer, a disk or a store does. Bad input gets an error instead.
package invariant

import (
	"fmt"
	"runtime/debug"
)

// Check ends the process unless the condition holds. The message says what should have been true.
func Check(holds bool, format string, args ...any) {
	if holds {
		return
	}
	message := fmt.Sprintf("invariant violated: %s\n%s", fmt.Sprintf(format, args...), debug.Stack())
	// Requests and jobs recover from their panics, and a test might not notice that one of them failed.
	go func() { panic(message) }()
	select {}
}
