package lakehost

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// slowOptions keeps the regular rounds out of the way.
func slowOptions() protocol.Options {
	return protocol.Options{Lake: true, LakeFreshnessMs: time.Hour.Milliseconds(), PartitionBy: []string{"day"}}
}

// load is what the catalog does for an engine. It returns the time that took in the bubble, in which only waiting counts.
func (r *rig) load() (time.Duration, error) {
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	began := time.Now()
	_, err := r.Lakes.RefreshLake(ctx, flightrpc.OnLake{Named: tableT})
	return time.Since(began), err
}

func (r *rig) mustLoad() time.Duration {
	r.Helper()
	waited, err := r.load()
	require.NoError(r, err)
	return waited
}

func TestLoadSeesTheLastRowAndTheNewestSchema(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.write("[1,1] [2,2]")
		require.Zero(r, r.mustLoad())
		require.Equal(r, "[1,1] [2,2]", r.inLake())
		require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: arrowtest.Schema("more int64")}}))
		r.mustLoad()
		require.Equal(r, "[1,1,null] [2,2,null]", r.inLake())
	})
}

func TestLoadsCauseOneRoundASecondAndNoneWithoutNewRows(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.write("[1,1]")
		r.mustLoad()
		synctest.Wait()
		version := r.state().Version
		require.Zero(r, r.mustLoad())

		began := time.Now()
		var loads sync.WaitGroup
		for n := range 3 {
			r.write(fmt.Sprintf("[1,%d]", 2+n))
			loads.Go(func() { r.mustLoad() })
		}
		loads.Wait()
		require.InDelta(r, loadInterval, time.Since(began), float64(time.Millisecond))
		require.Equal(r, "[1,1] [1,2] [1,3] [1,4]", r.inLake())
		require.Len(r, laketest.Open(r, r.store, r.state().MetadataKey).Snapshots, 3, "the empty table, and two rounds")
		require.Greater(r, r.state().Version, version)
	})
}

func TestLoadSharesTheRoundUnderWayOnlyIfThatHasItsRows(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		resume := make(chan struct{})
		r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
			if op.Kind == objstore.OpPutIfAbsent && strings.HasSuffix(op.Key, ".json") {
				return faultstore.Fault{Hook: func(context.Context) { <-resume }}
			}
			return faultstore.Fault{}
		})
		var early, late sync.WaitGroup
		r.write("[1,1]")
		for range 2 {
			early.Go(func() { r.mustLoad() })
			synctest.Wait()
		}
		r.write("[1,2]")
		late.Go(func() { r.mustLoad() })
		synctest.Wait()
		close(resume)
		early.Wait()
		require.Equal(r, "[1,1]", r.inLake())
		late.Wait()
		require.Equal(r, "[1,1] [1,2]", r.inLake())
	})
}

func TestLoadFailsUnlessTheRowsAreCommitted(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied})))
		r.write("[1,1]")
		_, err := r.load()
		require.ErrorIs(r, err, objstore.ErrDenied)

		r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Hook: func(ctx context.Context) { <-ctx.Done() }})))
		_, err = r.load()
		require.ErrorIs(r, err, context.DeadlineExceeded)
	})
}

func TestLoadSeesTrimsAndDroppedPartitions(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.write("[1,1] [1,2] [2,3]")
		r.mustLoad()
		synctest.Wait()
		r.trim(1)
		r.mustLoad()
		require.Equal(r, "[1,2] [2,3]", r.inLake())
		synctest.Wait()
		require.NoError(r, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=2"}))
		r.mustLoad()
		require.Equal(r, "[1,2]", r.inLake())
		require.Zero(r, r.mustLoad())
	})
}

func TestLoadCommitsNothingWithStaleReads(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		require.NoError(r, r.alter(protocol.Alteration{LakeStaleReads: new(true)}))
		r.write("[1,1]")
		r.mustLoad()
		require.Empty(r, r.inLake())
	})
}

func TestHistoryKeepsASnapshotBeyondTheRetention(t *testing.T) {
	options := slowOptions()
	options.LakeHistoryMs = (3 * time.Hour).Milliseconds()
	run(t, options, func(r *rig) {
		for n := range 2 {
			r.write(fmt.Sprintf("[1,%d]", n))
			r.sync()
			r.node.Pass(time.Hour)
		}
		lake := laketest.Open(r, r.store, r.state().MetadataKey)
		require.Equal(r, []string{"[1,0]"}, lake.Lines(lake.Snapshots[1]))

		require.NoError(r, r.alter(protocol.Alteration{LakeHistoryMs: new(int64(0))}))
		r.sync()
		require.Len(r, laketest.Open(r, r.store, r.state().MetadataKey).Snapshots, 1)
	})
}

func TestNoValueThatWouldStopRoundsGetsIntoALakeThatIsSwitchedOnLater(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		seconds := arrowtest.Schema("at timestamp(s)")
		far := arrowtest.Rows(r, seconds, "[9000000000000000]")
		require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: seconds}}))
		require.NoError(r, r.put(flightrpc.Put{}, far))
		w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}, seconds, tableservice.WriterOptions{})
		require.NoError(r, err)
		defer func() { _ = w.Close() }()

		require.ErrorContains(r, r.alter(protocol.Alteration{Lake: new(true)}), "a lake cannot hold")
		r.trim(1)
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(true)}))
		require.Equal(r, tableservice.Invalid, tableservice.KindOf(w.Write(r.ctx, tableservice.Input{Rows: far})))
	})
}
