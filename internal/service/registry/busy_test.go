package registry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestACheckThatWaitsTooLongForOthersIsRefusedAsBusy(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	state, err := New(log, 0).State(t.Context())
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		r, definition := New(log, 0), fixed("s", 1).Definition
		done, err := r.waitToParse(t.Context(), true)
		require.NoError(t, err)
		began := time.Now()
		_, err = r.Check(t.Context(), state, "s", 0, definition)
		require.ErrorIs(t, err, ErrBusy)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, requestTime, time.Since(began))

		done()
		problems, err := r.Check(t.Context(), state, "s", 0, definition)
		require.NoError(t, err)
		require.Empty(t, problems)
	})
}
