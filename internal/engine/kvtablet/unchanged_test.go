package kvtablet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// submitIf upserts rows for one source, under a condition.
func (r *rig) submitIf(condition Unchanged, rows string) error {
	w := r.batch("k n", rows)
	w.Source = &arrowbatch.Source{ID: 1, Ranges: []arrowbatch.SourceRange{{First: r.o.Log.LogEnd(), Last: r.o.Log.LogEnd()}}}
	w.Unchanged = &condition
	pending, err := r.Submit(r.t.Context(), w)
	if err != nil {
		return err
	}
	return pending.Wait(r.t.Context())
}

func TestAConditionalWriteIgnoresTheKeysThatAnotherWriterHasChanged(t *testing.T) {
	r := newRig(t, t.TempDir(), protocol.Options{})
	r.upsert("k n", `[1,1] [2,1] [3,1]`)
	since := r.o.Log.LogEnd()
	r.upsert("k n", `[2,2]`)
	deletion := r.batch("k", `[3]`)
	deletion.Changes = []byte{arrowbatch.Delete}
	r.submit(deletion)

	require.NoError(t, r.submitIf(Unchanged{Since: since}, `[1,8] [2,8] [3,8] [4,8]`))
	require.Equal(t, `[1,8,null] [2,2,null] [4,8,null]`, r.current())
	require.NoError(t, r.submitIf(Unchanged{Since: since}, `[1,9]`))
	require.NoError(t, r.submitIf(Unchanged{Since: since, OnlyDeletes: true}, `[2,9] [3,9]`))
	require.Equal(t, `[1,9,null] [2,9,null] [4,8,null]`, r.current(), "the source's own changes do not count")

	require.ErrorIs(t, r.submitIf(Unchanged{Since: r.o.Log.LogEnd() + 1}, `[5,9]`), logtablet.ErrOffsetOutOfRange)
	require.NoError(t, r.Trim(t.Context(), since+1))
	require.ErrorIs(t, r.submitIf(Unchanged{Since: since}, `[5,9]`), logtablet.ErrOffsetOutOfRange)
}

func TestAConditionalWriteSeesAChangeThatIsNotDurableYet(t *testing.T) {
	r := newRig(t, t.TempDir(), protocol.Options{})
	gate := faultstore.NewGate(faultstore.Writes)
	r.fixture.Objects.SetInjector(gate.Inject)
	r.submit(r.batch("k n", `[1,1]`))
	w := r.batch("k n", `[1,9]`)
	w.Unchanged = &Unchanged{}
	pending := r.submit(w)
	gate.Open()
	require.NoError(t, pending.Wait(t.Context()))
	require.EqualValues(t, 1, r.o.Log.HighWatermark(), "the writer can read why its row was ignored")
	require.Equal(t, `[1,1,null]`, r.current())
}
