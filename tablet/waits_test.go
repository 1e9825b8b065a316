package tablet_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/tablet"
)

// The store answers at once, so the virtual time that passes is spent on timers.
func TestCallsThatUploadWaitForNoTimerInAnIdleStore(t *testing.T) {
	for name, call := range map[string]func(process, *tablet.Tablet) error{
		"closing the tablet": func(p process, log *tablet.Tablet) error { return log.Close(p.b.Context()) },
		"closing the store":  func(p process, _ *tablet.Tablet) error { return p.Close(p.b.Context()) },
		"a trim":             func(p process, log *tablet.Tablet) error { return log.Trim(p.b.Context(), 1) },
		"maintenance":        func(p process, _ *tablet.Tablet) error { return p.Maintain(p.b.Context()) },
	} {
		inBucket(t, func(b bucket) {
			p := b.open()
			log := p.log("trips", tripConfig, "Oslo", "Bern")
			require.NoError(b, backoff.Sleep(b.Context(), time.Second))
			began := time.Now()
			require.NoError(b, call(p, log))
			require.Less(b, time.Since(began), 50*time.Millisecond, name) // a trim waits 20 ms for others to share its save
		})
	}
}
