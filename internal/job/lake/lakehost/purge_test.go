package lakehost

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The secrets sort first and last, so that they are the bounds of their files.
const (
	secret      = "0qX7vZp1LkW9"
	otherSecret = "zR4mB8tYc2Hs"
)

func (r *rig) addText() {
	require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: arrowtest.Schema("text string")}}))
}

// holders returns the keys of the objects that have a value, of streams, snapshots and lakes.
func (r *rig) holders(value string) []string {
	return slices.Concat(laketest.Search(r, r.node.Objects(), value), laketest.Search(r, r.store, value))
}

func (r *rig) purge() protocol.Purge {
	r.Helper()
	result, err := r.Purges.PurgeTable(r.ctx, tableT)
	require.NoError(r, err)
	return result
}

func (r *rig) snapshotBuckets() {
	for _, target := range allBuckets(r.table().Table) {
		b, err := r.node.Host.Bucket(r.ctx, target.id)
		require.NoError(r, err)
		require.NoError(r, b.KV.Snapshot(r.ctx))
		b.Release()
	}
}

func texts(from, to int) string {
	var rows []string
	for n := from; n < to; n++ {
		rows = append(rows, fmt.Sprintf(`[1,%d,"kept"]`, n))
	}
	return strings.Join(rows, " ")
}

func TestAfterAPurgeNoObjectHasADeletedOrOverwrittenRowOfAPrimaryKeyTable(t *testing.T) {
	for _, options := range []protocol.Options{{Lake: true}, {Lake: true, PartitionBy: []string{"day"}}, {}} {
		options.PrimaryKey = []string{"day", "n"}
		options.Buckets = 2
		run(t, options, func(r *rig) {
			r.host.o.Policy.SnapshotRetention = 24 * time.Hour
			r.addText()
			r.write(fmt.Sprintf(`[1,1,%q] [1,2,%q] `, secret, otherSecret) + texts(100, 130))
			if options.PartitionBy == nil {
				r.snapshotBuckets()
			}
			r.node.Pass(11 * time.Minute) // for an upload
			require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, dayAndN, "[1,1]")))
			r.write(`[1,2,"kept"]`)
			before := strings.Join(r.holders(secret), " ")
			require.Regexp(r, `/wal/`, before)
			if options.PartitionBy == nil { // otherwise the small buckets are closed without a snapshot
				require.Contains(r, before, ".sst")
			}
			if options.Lake {
				require.Regexp(r, `\.parquet .*\.manifest\.avro`, before)
			}

			result := r.purge()
			require.Empty(r, result.Left)
			require.EqualValues(r, 35, result.TrimmedChanges)
			require.Empty(r, r.holders(secret))
			require.Empty(r, r.holders(otherSecret))
			require.Len(r, strings.Fields(r.all()), 31)
			if options.Lake {
				r.write(`[1,2,"again"]`)
				r.sync()
				require.Equal(r, texts(100, 130)+` [1,2,"again"]`, r.inLake())
				require.Empty(r, r.check(true))
			}
		})
	}
}

func TestAPurgeErasesATrimIntoABatchIfTheLakeHasItsOtherRows(t *testing.T) {
	for _, lake := range []bool{true, false} {
		run(t, protocol.Options{Lake: lake}, func(r *rig) {
			r.addText()
			r.write(fmt.Sprintf(`[1,1,%q] `, secret) + texts(100, 110))
			r.write(texts(110, 111))
			r.pass(settle)
			r.trim(1)
			result := r.purge()
			require.Equal(r, texts(100, 111), r.all())
			if !lake {
				require.Len(r, result.Left, 1)
				require.Contains(r, result.Left[0], "bucket 0: the trimmed offsets 0 to 0 share a stored batch with later rows; trim to offset 11")
				r.trim(11)
				result = r.purge()
			}
			require.Empty(r, result.Left)
			require.Empty(r, r.holders(secret))
		})
	}
}

func TestADroppedPartitionLeavesTheStoreByAPurgeOrInTime(t *testing.T) {
	for _, purged := range []bool{true, false} {
		run(t, logOptions("day"), func(r *rig) {
			r.addText()
			r.write(fmt.Sprintf(`[2,1,%q] [1,2,"kept"]`, secret))
			r.sync()
			require.NoError(r, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=2"}))
			if purged {
				require.Empty(r, r.purge().Left)
				require.Empty(r, r.holders(secret))
			} else {
				r.pass(settle)
				require.Empty(r, laketest.Search(r, r.store, secret), "the table is idle, so its last manifest stays")
			}
			require.Equal(r, `[1,2,"kept"]`, r.inLake())
		})
	}
}

func TestAPurgeDeletesTheQuarantineAndRefusesADamagedLake(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.addText()
		r.write(fmt.Sprintf(`[1,1,%q]`, secret))
		r.pass(settle)
		harms["truncated"](r, r.dataFiles()[0])
		_, err := r.Purges.PurgeTable(r.ctx, tableT)
		require.ErrorContains(r, err, "tidemark table repair")
		require.Len(r, r.repair(true).Quarantined, 1)
		require.Empty(r, r.purge().Left)
		require.Empty(r, r.files(".parquet"))
	})
}

func TestAChangelogKeepsWhatTheLakeLacksUntilItsRoundIsOverdue(t *testing.T) {
	options := protocol.Options{Lake: true, PrimaryKey: []string{"n"}, RetentionMs: 2000, LakeFreshnessMs: time.Minute.Milliseconds()}
	run(t, options, func(r *rig) {
		r.write(sequence(100, 120))
		r.sync()
		r.write("[2,100]")
		r.pass(freshness)
		require.EqualValues(r, 2, r.inLogs())
		r.sync()
		require.Equal(r, "1", laketest.Open(r, r.store, r.state().MetadataKey).Current().Summary["added-records"])
		r.pass(freshness)
		require.Zero(r, r.inLogs())

		r.store.SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied})))
		r.write("[3,100]")
		r.pass(12 * time.Minute)
		require.Zero(r, r.inLogs())
	})
}

func TestAPurgeErasesADroppedColumn(t *testing.T) {
	keyed := []string{"day", "n"}
	for _, options := range []protocol.Options{
		{}, {Lake: true}, {PartitionBy: []string{"day"}}, logOptions("day"),
		{PrimaryKey: keyed}, {PrimaryKey: keyed, Lake: true, Buckets: 2, PartitionBy: []string{"day"}},
	} {
		run(t, options, func(r *rig) {
			r.addText()
			r.write(`[1,0,"trimmed"]`)
			r.write(fmt.Sprintf(`[1,1,%q] [1,2,%q]`, secret, otherSecret))
			r.write(fmt.Sprintf(`[1,3,%q]`, secret))
			r.node.Pass(11 * time.Minute)
			if options.PrimaryKey == nil {
				r.trim(1)
			} else {
				require.Empty(r, r.purge().Left) // so that the next one finds no replaced row
			}
			require.NoError(r, r.alter(protocol.Alteration{Drop: []string{"text"}}))
			r.write("[1,4]")
			r.pass(settle)
			require.NotEmpty(r, r.holders(secret))
			before := r.all()

			require.Empty(r, r.purge().Left)
			require.Empty(r, r.holders(secret), "%+v", options)
			require.Empty(r, r.holders(otherSecret))
			require.Equal(r, before, r.all())
			require.Contains(r, before, "[1,2]")
			r.pass(settle) // which closes a partition
			r.write("[1,5]")
			require.Len(r, strings.Fields(r.all()), len(strings.Fields(before))+1)
			if options.Lake {
				require.Empty(r, r.check(true))
			}
		})
	}
}

func TestAPurgeNamesTheKeysThatVersionedDeletesKeepAndErasesThemOnceExpired(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		require.NoError(r, r.node.Catalog.Drop(r.ctx, r.table()))
		schema := arrowtest.Schema("k string, v int64")
		options := protocol.Options{PrimaryKey: []string{"k"}, VersionColumn: "v", VersionedDeletes: true, DeleteRetentionMs: time.Minute.Milliseconds()}
		_, err := r.node.Catalog.Create(r.ctx, "t", schema, options)
		require.NoError(r, err)
		r.write(fmt.Sprintf(`[%q,1] ["kept",1]`, secret))
		require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, schema, fmt.Sprintf(`[%q,2]`, secret))))
		left := r.purge().Left
		require.Len(r, left, 1)
		require.Contains(r, left[0], "--delete-retention keeps the keys and versions of deleted rows: 1; purge again after 2000-01-01T00:01")
		r.pass(2 * time.Minute)
		require.Empty(r, r.purge().Left)
		require.Empty(r, r.holders(secret))
		require.Equal(r, `["kept",1]`, r.all())
	})
}

func TestAPurgeRemovesAPartitionWhoseRowsWereAllDeleted(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"day", "n"}, PartitionBy: []string{"day"}, Buckets: 2}, func(r *rig) {
		r.write("[1,1] [2,1] [2,2] [2,3]")
		r.sync()
		require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, dayAndN, "[2,1] [2,2] [2,3]")))
		result := r.purge()
		require.Empty(r, result.Left)
		require.Equal(r, 1, result.RemovedPartitions)
		require.NotContains(r, string(r.node.Meta.View().EncodeSnapshot()), "day=2")
		r.write("[2,4]")
		r.sync()
		require.Equal(r, "[1,1] [2,4]", r.inLake())
	})
}

func TestAPurgeErasesWhatADroppedTableHasLeft(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"n"}}, func(r *rig) {
		r.addText()
		r.write(fmt.Sprintf(`[1,1,%q]`, secret))
		r.node.Pass(11 * time.Minute)
		require.NoError(r, r.node.Catalog.Drop(r.ctx, r.table()))
		_, err := r.node.Catalog.Create(r.ctx, "t", dayAndN, protocol.Options{})
		require.NoError(r, err)
		require.Empty(r, r.purge().Left)
		require.Empty(r, r.holders(secret))
	})
}

func TestAPurgeErasesAnUploadThatWasNeverCommitted(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		node, _ := r.node.Meta.View().Node(hosttest.NodeID)
		reserved, err := r.node.Meta.Do(r.ctx, meta.PrepareObjects{Node: node.ID, NodeEpoch: node.Epoch, Count: 2, TTLMs: (24 * time.Hour).Milliseconds()})
		require.NoError(r, err)
		stored := catalog.ObjectID(reserved.ID)
		require.NoError(r, r.node.Objects().Put(r.ctx, format.DataKey(format.DefaultNamespace, stored), []byte(secret)))

		require.Empty(r, r.purge().Left)
		require.Empty(r, r.holders(secret))
		require.False(r, r.node.Meta.View().IsPrepared(stored), "so that nobody commits the deleted object")
		require.True(r, r.node.Meta.View().IsPrepared(stored+1), "so that it is deleted if it is written later")
	})
}

func TestAPurgeShowsWhatItWaitsForAndGivesUpOnAFailingStore(t *testing.T) {
	run(t, protocol.Options{}, func(r *rig) {
		r.write("[1,1]")
		r.trim(1)
		r.write("[1,2]")
		r.node.Objects().SetInjector(faultstore.When(faultstore.Writes, faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient})))
		outcome := make(chan error, 1)
		go func() {
			_, err := r.Purges.PurgeTable(r.ctx, tableT)
			outcome <- err
		}()
		r.pass(30 * time.Second)
		progress, err := r.Purges.DescribePurge(r.ctx, tableT)
		require.NoError(r, err)
		require.Equal(r, "the buckets to rewrite their objects", progress.WaitingFor)
		require.Contains(r, progress.Problem, objstore.ErrTransient.Error())

		require.ErrorContains(r, <-outcome, "gave up waiting for the buckets to rewrite their objects: bucket 0: the object store has failed for a minute")
		r.node.Objects().SetInjector(nil)
		require.Empty(r, r.purge().Left)
		require.Equal(r, "[1,2]", r.all())
	})
}

func TestCheckNamesTheFilesOfARefusedWriteAndAPurgeOrADropDeletesThem(t *testing.T) {
	const id = "0f8fad5b-d9cb-469f-a165-70867728950e"
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		prefix := r.state().Prefix
		own := prefix + "data/notes.parquet"
		leave := func() {
			for _, name := range []string{"data/day=1/00000-0-" + id + ".parquet", "metadata/" + id + "-m0.avro", "metadata/snap-7-0-" + id + ".avro"} {
				require.NoError(r, r.store.Put(r.ctx, prefix+name, []byte("x")))
			}
		}
		require.NoError(r, r.store.Put(r.ctx, own, []byte("x")))
		leave()
		r.write("[1,2]")
		r.pass(settle)
		require.Equal(r, 3, strings.Count(r.check(true), id), "rounds leave them")
		require.False(r, r.repair(false).Needed)

		_, err := r.host.Purge(r.ctx, r.table().ID)
		require.NoError(r, err)
		require.Empty(r, r.check(true))

		leave()
		require.NoError(r, r.node.Catalog.Drop(r.ctx, r.table()))
		require.NoError(r, r.host.DeleteDropped(r.ctx))
		require.Equal(r, []string{own}, r.files(""))
	})
}

func TestEveryCallThatDeletesADroppedLakeWaitsForItsFilesToGo(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		require.NoError(r, r.node.Catalog.Drop(r.ctx, r.table()))
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				assert.NoError(r, r.host.DeleteDropped(r.ctx))
				assert.Empty(r, r.files(""))
			})
		}
		calls.Wait()
	})
}
