package lakehost

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/lakecatalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestRowsReachTheLakeWithinItsFreshness(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		require.Empty(r, r.inLake(), "the empty table is published at once")
		r.write("[1,1] [1,2]")
		r.pass(time.Second)
		require.EqualValues(r, 2, r.status().LagRows)
		require.Positive(r, r.status().LagMs)
		r.pass(freshness)
		require.Equal(r, "[1,1] [1,2]", r.inLake())
		status := r.status()
		require.Zero(r, status.LagRows+status.LagMs)
		require.EqualValues(r, 1, status.Files)
	})
}

func TestIdleTableCommitsNothingAndOpensNoBucket(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,1] [2,2]")
		r.pass(2 * settle)
		version, writes := r.state().Version, r.store.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate)
		r.pass(settle)
		r.sync()
		require.Equal(r, "[1,1] [2,2]", r.all())
		require.Zero(r, r.node.Host.State().OpenBuckets)
		require.Equal(r, version, r.state().Version)
		require.Equal(r, writes, r.store.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate))
	})
}

func TestExistingRowsAreBackfilledFromWhereTheyWereTrimmed(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		r.write("[1,1] [1,2] [1,3]")
		r.trim(1)
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(true)}))
		r.sync()
		require.Equal(r, "[1,2] [1,3]", r.inLake())
	})
}

func TestEnginesNeverSeeALakeThatLacksTheRowsItsTableHad(t *testing.T) {
	for _, rows := range []string{"[1,1] [2,2]", ""} {
		run(t, protocol.Options{PartitionBy: []string{"day"}}, func(r *rig) {
			resume := make(chan struct{})
			r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
				if strings.HasSuffix(op.Key, ".parquet") {
					return faultstore.Fault{Hook: func(context.Context) { <-resume }}
				}
				return faultstore.Fault{}
			})
			if rows != "" {
				r.write(rows)
			}
			require.NoError(r, r.alter(protocol.Alteration{Lake: new(true)}))
			synctest.Wait()
			catalog := lakecatalog.Tables{Catalog: r.node.Catalog, Meta: r.node.Meta}
			_, err := catalog.Find("t")
			close(resume)
			if rows != "" {
				require.ErrorContains(r, err, "are still being copied")
			}

			synctest.Wait()
			_, err = catalog.Find("t")
			require.NoError(r, err)
			require.Equal(r, rows, r.inLake())
			require.Len(r, laketest.Open(r, r.store, r.state().MetadataKey).Snapshots, 1)
		})
	}
}

func TestRowsThatLeftTheLogAreReadUnchanged(t *testing.T) {
	for _, options := range []protocol.Options{logOptions(), logOptions("day")} {
		run(t, options, func(r *rig) {
			r.write("[1,1] [1,2]")
			r.pass(time.Second)
			second := r.node.Now().UnixMilli()
			r.write("[1,3]")
			r.pass(time.Second)
			require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: arrowtest.Schema("big uint64, at timestamp(ns)")}}))
			r.write(`[1,4,18446744073709551615,"1969-12-31 23:59:59.999999999"]`)
			selections := []flightrpc.Selection{
				{}, {Offset: new(int64(1)), To: new(int64(3))}, {Timestamp: &second}, {ToTimestamp: &second}, {Timestamp: new(second + 1)},
				{Columns: []string{"at", "n"}}, {Limit: new(int64(1))}, {Filter: "n = 2 or big > 5"}, {Filter: "n > 100"}, {Filter: "n > 1", Limit: new(int64(2))},
			}
			readAll := func() (results []string) {
				for _, selection := range selections {
					results = append(results, r.read(selection))
				}
				return append(results, r.storedBatches()...)
			}
			before := readAll()
			r.pass(settle)
			require.Equal(r, before, readAll())
			require.Zero(r, r.inLogs())
			r.write("[1,5,null,null]")
			require.Equal(r, "[3] [4] [5]", r.read(flightrpc.Selection{Timestamp: &second, Columns: []string{"n"}}))
		})
	}
}

func TestFilterSkipsFilesOfTheLake(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1] [1,2]")
		r.pass(settle)
		counted, err := r.Plans.Count(r.ctx, "t", flightrpc.Selection{Filter: "n > 2"})
		require.NoError(r, err)
		require.Zero(r, counted.Rows)
		require.EqualValues(r, 1, counted.FilesSkipped)
		counted, err = r.Plans.Count(r.ctx, "t", flightrpc.Selection{Filter: "n > 1"})
		require.NoError(r, err)
		require.EqualValues(r, 1, counted.Rows)
	})
}

func TestScanGoesOnWhenItsRowsLeaveTheLog(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		zeros := array.NewInt64Data(array.NewData(arrow.PrimitiveTypes.Int64, 1<<16, []*memory.Buffer{nil, memory.NewBufferBytes(make([]byte, 8<<16))}, nil, 0, 0))
		for range 3 { // more than one read takes
			require.NoError(r, r.put(flightrpc.Put{}, array.NewRecordBatch(dayAndN, []arrow.Array{zeros, zeros}, 1<<16)))
		}
		var count int64
		require.NoError(r, r.Scans.Read(r.ctx, r.plan(flightrpc.Selection{}), func(rows arrow.RecordBatch, _ protocol.Batch) error {
			if count == 0 {
				require.NoError(r, r.alter(protocol.Alteration{Lake: new(true), LogRetentionMs: new(int64(1))}))
				r.pass(freshness)
				require.Zero(r, r.inLogs())
			}
			count += rows.NumRows()
			return nil
		}))
		require.EqualValues(r, 3<<16, count)
	})
}

func TestLogKeepsWhatTheLakeLacksAndTheErrorIsShown(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied})))
		r.write("[1,2] [1,3]")
		r.pass(settle)
		require.EqualValues(r, 2, r.inLogs())
		require.Equal(r, "[1,1] [1,2] [1,3]", r.all())
		status := r.status()
		require.Contains(r, status.Error, objstore.ErrDenied.Error())
		require.EqualValues(r, 2, status.LagRows)
		require.GreaterOrEqual(r, status.LagMs, settle.Milliseconds())
		require.True(r, r.host.States()[0].Failing)
		_, err := r.Lakes.SyncTable(r.ctx, flightrpc.OnLake{Named: tableT})
		require.ErrorIs(r, err, objstore.ErrDenied)

		r.store.SetInjector(nil)
		r.pass(settle)
		require.Empty(r, r.status().Error)
		require.Equal(r, "[1,1] [1,2] [1,3]", r.inLake())
	})
}

func TestRowsAreCommittedOnceWhicheverReplyIsLost(t *testing.T) {
	keyed := protocol.Options{Lake: true, PrimaryKey: []string{"n"}, Buckets: 2}
	for _, options := range []protocol.Options{logOptions(), keyed} {
		run(t, options, func(r *rig) {
			var want []string
			step := func() {
				want = append(want, fmt.Sprintf("[1,%d]", 100+len(want)))
				r.write(want[len(want)-1])
				r.sync()
				require.Equal(r, strings.Join(want, " "), r.inLake())
			}
			for n := range 8 {
				r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.LoseReply(n, objstore.ErrTransient)))
				step()
			}
			r.store.SetInjector(nil)
			var lose atomic.Bool
			r.node.Meta.AfterPropose(func(_ context.Context, _ *meta.State, commands []meta.Command) error {
				if c, is := commands[0].(meta.CasKv); is && strings.HasPrefix(c.Key, "lake/") && lose.Swap(false) {
					return meta.ErrUnavailable
				}
				return nil
			})
			lose.Store(true)
			step()
			require.False(r, lose.Load())
		})
	}
}

func TestPausedOwnerNeitherCommitsNorDeletes(t *testing.T) {
	for _, pausedAt := range []objstore.Op{objstore.OpPutIfAbsent, objstore.OpList} {
		run(t, logOptions(), func(r *rig) {
			resume := make(chan struct{})
			var paused atomic.Bool
			r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
				if op.Kind == pausedAt && !strings.HasSuffix(op.Key, ".avro") && !strings.HasSuffix(op.Key, ".parquet") && !paused.Swap(true) {
					return faultstore.Fault{Hook: func(context.Context) { <-resume }}
				}
				return faultstore.Fault{}
			})
			r.write("[1,1]")
			r.pass(settle)
			require.True(r, paused.Load())
			second, _ := r.start(r.newCache())
			r.write("[1,2]")
			r.pass(settle)
			close(resume)
			synctest.Wait()
			require.Equal(r, "[1,1] [1,2]", r.inLake())
			require.NoError(r, second.Close(r.ctx))
			r.pass(settle)
			require.Equal(r, "[1,1] [1,2]", r.all())
		})
	}
}

func TestTrimReachesRowsThatAreOnlyInTheLake(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1] [1,2] [1,3]")
		r.pass(settle)
		r.trim(1)
		require.Equal(r, "[1,2] [1,3]", r.all())
		p, err := r.Plans.Plan(r.ctx, "t", flightrpc.Selection{Offset: new(int64(0))})
		require.NoError(r, err)
		require.Equal(r, tableservice.OutOfRange, tableservice.KindOf(r.Plans.Pin(r.ctx, p)))
		r.sync()
		require.Equal(r, "[1,2] [1,3]", r.inLake())

		r.write("[1,4] [1,5]")
		r.trim(4) // past the end of the lake
		r.sync()
		require.Equal(r, "[1,5]", r.inLake())
		r.trim(5)
		r.pass(settle)
		require.Empty(r, r.files(".parquet"))
	})
}

func TestRetentionExpiresRowsInTheLakeAndOnlyThenTheirPartition(t *testing.T) {
	options := logOptions("day")
	options.RetentionMs = (2 * settle).Milliseconds()
	run(t, options, func(r *rig) {
		r.write("[1,1] [2,2]")
		r.pass(settle)
		r.write("[2,3]")
		r.pass(settle - freshness)
		require.Equal(r, "[1,1] [2,2] [2,3]", r.all())
		r.pass(settle / 2)
		require.Equal(r, "[2,3]", r.all())
		require.Equal(r, "[2,3]", r.inLake())
		require.Equal(r, 1, r.table().PartitionCount())
		r.pass(settle + settle/2)
		require.Zero(r, r.table().PartitionCount())
		require.Empty(r, r.files(".parquet"))
	})
}

func TestRetentionBySizeCountsTheFilesOfTheLake(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		r.write("[1,2]")
		r.pass(settle)
		require.NoError(r, r.alter(protocol.Alteration{RetentionBytes: new(int64(100))}))
		r.sync()
		require.Equal(r, "[1,2]", r.all())
		require.Equal(r, "[1,2]", r.inLake())
	})
}

func TestErrorOfAnExternalCatalogEndsWithItsSetting(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.sync()
		require.NoError(r, lakestate.SetError(r.ctx, r.node.Meta, r.table().ID, lakestate.SourceCatalog, errors.New("down")))
		require.Empty(r, r.status().CatalogError)
		require.False(r, r.host.States()[0].Failing)
		r.host.o.Published = true
		require.Equal(r, "down", r.status().CatalogError)
		require.True(r, r.host.States()[0].Failing)
	})
}

func TestDroppedPartitionAndTableFreeTheirFiles(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,1] [2,2]")
		r.sync()
		require.NoError(r, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=1"}))
		r.write("[1,3]")
		r.sync()
		require.Equal(r, "[1,3] [2,2]", r.inLake())

		old := r.state().Prefix
		require.NoError(r, lakestate.SetError(r.ctx, r.node.Meta, r.table().ID, lakestate.SourceCatalog, errors.New("down")))
		require.NoError(r, r.DDL.DropTable(r.ctx, tableT))
		r.create(logOptions())
		r.write("[7,7]")
		r.sync()
		require.Equal(r, "[7,7]", r.inLake())
		require.NotContains(r, strings.Join(r.files(""), " "), old)

		require.NoError(r, r.DDL.DropTable(r.ctx, tableT))
		r.node.Pass(lateUploads + 2*maxBackoff)
		require.Empty(r, r.files(""))
		for key := range r.node.Meta.View().List("lake/") {
			r.Errorf("%s is left", key)
		}
	})
}

func TestLakeThatIsSwitchedOffStaysWhileItHasTheOnlyCopy(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.pass(settle)
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(false)}))
		r.write("[1,2]")
		r.pass(settle)
		require.Equal(r, "[1,1] [1,2]", r.all())
		require.Equal(r, "[1,1]", r.inLake())
		r.widen("n float64")
		r.pass(maxPause)
		require.Equal(r, "[1,1] [1,2]", r.all())

		r.trim(1)
		r.node.Pass(maxPause)
		require.Empty(r, r.files(""))
		require.Equal(r, "[1,2]", r.all())

		require.NoError(r, r.alter(protocol.Alteration{Lake: new(true)}))
		r.sync()
		require.Equal(r, "[1,2]", r.inLake())
	})
}

func TestLakeOfPrimaryKeyTableHasItsCurrentRows(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}}, func(r *rig) {
		r.write("[1,1] [2,2] [3,3]")
		r.trim(3)
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(true)}))
		r.sync()
		require.Equal(r, "[1,1] [2,2] [3,3]", r.inLake())

		r.write("[1,4]")
		r.write("[1,5] [4,4]")
		require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, arrowtest.Schema("day int64"), "[2]")))
		r.sync()
		require.Equal(r, "[1,5] [3,3] [4,4]", r.inLake())

		r.write("[3,6]")
		r.trim(11) // the lake has not seen the last two changes
		r.sync()
		require.Equal(r, "[1,5] [3,6] [4,4]", r.inLake())
		r.write("[4,7]")
		r.sync()
		require.Equal(r, "[1,5] [3,6] [4,7]", r.inLake())
	})
}

func TestWhatTheLakeCannotHoldIsRefused(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		unfit := arrowtest.Schema(laketypes.HiddenPrefix + "x int64")
		_, err := r.node.Catalog.Create(r.ctx, "other", unfit, logOptions())
		require.ErrorIs(r, err, tablecatalog.ErrInvalid)
		require.ErrorIs(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: unfit}}), tablecatalog.ErrInvalid)

		for _, options := range []protocol.Options{
			{LakeHistoryMs: 1}, {LakeStaleReads: true}, {Lake: true, LakeHistoryMs: -1},
			{LogRetentionMs: 1}, {LakeFreshnessMs: 1}, {Lake: true, LakeFreshnessMs: -1}, {Lake: true, LogRetentionMs: 1, PrimaryKey: []string{"n"}},
		} {
			_, err := r.node.Catalog.Create(r.ctx, "other", dayAndN, options)
			require.ErrorIs(r, err, tablecatalog.ErrInvalid, "%+v", options)
		}

		seconds := arrowtest.Schema("at timestamp(s)")
		require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: seconds}}))
		err = r.put(flightrpc.Put{}, arrowtest.Rows(r, seconds, "[9000000000000000]"))
		require.Equal(r, tableservice.Invalid, tableservice.KindOf(err))
	})
}

func TestCloseReturnsWhenItsContextEnds(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		resume := make(chan struct{})
		r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Hook: func(context.Context) { <-resume }})))
		r.write("[1,1]")
		r.pass(2 * freshness)
		ctx, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		require.ErrorIs(r, r.host.Close(ctx), context.DeadlineExceeded)
		close(resume)
	})
}

func TestFilesThatCannotBeDeletedDelayNoRows(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
			if op.Kind == objstore.OpDelete {
				return faultstore.Fault{Err: objstore.ErrDenied}
			}
			return faultstore.Fault{}
		})
		for n := range 30 {
			r.write(fmt.Sprintf("[1,%d]", n))
			r.pass(freshness + time.Second)
			require.Zero(r, r.status().LagRows)
		}
		require.Contains(r, r.status().Error, sweepPart)
	})
}
