package kvtablet

import (
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/scratchfs"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeKeys upserts benchRows keys from the first on, and flushes them. It returns the changes, and the reads that found nothing.
func (r *rig) writeKeys(first int64) (changes, emptyReads int64) {
	before := r.rows.emptyReads.Load()
	p := r.submit(benchWrite(func(i int64) int64 { return first + i }))
	emptyReads = r.rows.emptyReads.Load() - before
	require.NoError(r.t, p.Wait(r.t.Context()))
	require.NoError(r.t, r.rows.flush(r.t.Context()))
	r.rows.background.Wait()
	return p.Last - p.First + 1, emptyReads
}

func TestAFilterSavesTheReadsOfNewKeysAsTheyGrowAndAfterOpening(t *testing.T) {
	const batches = 16 // more keys than one step of a scan
	r := newRig(t, "", protocol.Options{})
	r.options.Env.rows = newRowCache(0)
	require.NoError(t, r.reopen())
	r.writeKeys(0)
	first := r.rows.filter.Load().bytes()
	var emptyReads int64
	for i := range int64(batches - 1) {
		changes, reads := r.writeKeys((i + 1) * benchRows)
		require.EqualValues(t, benchRows, changes)
		emptyReads += reads
	}
	require.Less(t, emptyReads, int64(batches*benchRows/10))
	require.Greater(t, r.rows.filter.Load().bytes(), first)

	require.NoError(t, r.Snapshot(t.Context()))
	require.NoError(t, r.reopen())
	require.Zero(t, r.options.Env.filterBytes.Load())
	_, reads := r.writeKeys(-benchRows)
	require.EqualValues(t, benchRows, reads)
	_, reads = r.writeKeys(-2 * benchRows)
	require.Less(t, reads, int64(benchRows/10))
	for i := int64(-2); i < batches; i++ {
		p := r.submit(benchWrite(func(k int64) int64 { return i*benchRows + k }))
		require.EqualValues(t, 2*benchRows, p.Last-p.First+1, "all are updates")
	}
}

func TestAFilterIsNotConsultedUntilItIsComplete(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n", `[1,1]`)
	require.NoError(t, r.rows.flush(t.Context()))
	r.rows.filter.Store(&keyFilter{words: make([]atomic.Uint64, 1)})
	require.Equal(t, []string{`[1,1,null]`}, r.lookup("k", `[1]`))
}

func TestFiltersStayWithinTheirMemory(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	env := r.options.Env
	env.maxFilterBytes = 2 * benchRows
	r.writeKeys(0)
	require.Equal(t, env.maxFilterBytes, r.rows.filter.Load().bytes())
	require.Equal(t, env.maxFilterBytes, env.filterBytes.Load())
	r.writeKeys(benchRows)
	r.rebuildFilterSoon()
	r.writeKeys(2 * benchRows)
	require.Nil(t, r.rows.filter.Load())
	require.Zero(t, env.filterBytes.Load())
	changes, _ := r.writeKeys(0)
	require.EqualValues(t, 2*benchRows, changes)
}

func TestAFlushThatFailsAtAnyStepStopsTheTabletAndLosesNoKey(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.close()
	var stepsLeft atomic.Int64
	r.options.Env.minIngestBytes = 0
	r.options.Env.fs = scratchfs.New(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		isStep := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpOpen || op.Kind == errorfs.OpLink
		if isStep && stepsLeft.Add(-1) < 0 {
			return syscall.EIO
		}
		return nil
	})))
	for steps, failed := int64(0), true; failed; steps++ {
		stepsLeft.Store(1 << 40)
		require.NoError(t, r.reopen())
		r.upsert("k n", `[1,1]`)
		r.rebuildFilterSoon()
		require.NoError(t, r.rows.flush(t.Context()))
		r.rows.background.Wait()
		r.upsert("k n", `[2,1]`)
		stepsLeft.Store(steps)
		err := r.rows.flush(t.Context())
		failed = err != nil
		if failed || steps == 0 {
			require.ErrorIs(t, err, syscall.EIO)
			_, err = r.Submit(t.Context(), r.batch("k n", `[2,2]`))
			require.ErrorIs(t, err, syscall.EIO)
		}
		stepsLeft.Store(1 << 40)
		require.NoError(t, r.reopen())
		offset := r.options.Log.HighWatermark()
		r.deleteRows("k", `[2]`)
		require.Equal(t, []string{`-D[2,1,null]`}, r.changes(offset))
	}
}
