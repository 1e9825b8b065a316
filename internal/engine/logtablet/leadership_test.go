package logtablet_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

func TestAFencedLeaderAcknowledgesNothing(t *testing.T) {
	for name, request := range map[string]func(*rig) error{
		"a write without changes": func(r *rig) error { return r.Skip(7, 1).Wait(r.ctx) },
		"a trim without effect":   func(r *rig) error { return r.Trim(r.ctx, 0) },
		"a retried batch":         func(r *rig) error { return r.submit(r.batch(7, 0)).Wait(r.ctx) },
		"a retried write": func(r *rig) error {
			pending, err := r.Duplicate(7, 0)
			require.NoError(r.t, err)
			return pending.Wait(r.ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.write(7, 0)
				require.NoError(t, request(r))
				r.Start(1)
				require.NoError(t, r.Err(), "it has not noticed")
				require.ErrorIs(t, request(r), logtablet.ErrFailed)
			})
		})
	}
}
