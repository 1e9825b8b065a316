package lakehost

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// checkSnapshots is [rig.check] for the snapshots of primary-key tables.
func (r *rig) checkSnapshots(deep bool) string {
	var lines []string
	view := func(context.Context) (*meta.State, error) { return r.node.Meta.View(), nil }
	for f, err := range tablethost.Verify(r.ctx, tablethost.VerifyOptions{Store: r.node.Objects(), Cluster: "test", View: view, Deep: deep}) {
		require.NoError(r, err)
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "\n")
}

// eachBucket opens the table's buckets one by one.
func (r *rig) eachBucket(use func(*tablethost.Bucket)) {
	for p := range r.table().Partitions() {
		for n := range p.Buckets() {
			b, err := r.node.Host.Bucket(r.ctx, meta.BucketID{Table: r.table().ID, Partition: p.ID, Bucket: n})
			require.NoError(r, err)
			use(b)
			b.Release()
		}
	}
}

// trimChangelogs leaves the rows only in the snapshots and the lake.
func (r *rig) trimChangelogs() {
	r.eachBucket(func(b *tablethost.Bucket) { require.NoError(r, b.Trim(r.ctx, b.Log.HighWatermark())) })
}

// harmSnapshot damages a file of a snapshot as one of [harms] does, and returns its key.
func (r *rig) harmSnapshot(harm string) string {
	objects, err := objstore.ListAll(r.ctx, r.node.Objects().List, "kv/")
	require.NoError(r, err)
	at := slices.IndexFunc(objects, func(o objstore.Info) bool { return strings.HasSuffix(o.Key, ".sst") })
	ofStreams := &rig{Service: r.Service, T: r.T, ctx: r.ctx, node: r.node, store: r.node.Objects(), host: r.host}
	harms[harm](ofStreams, objects[at].Key)
	return objects[at].Key
}

// restart stops the tablets and the lakes, calls f, and starts them with empty caches.
func (r *rig) restart(f func()) {
	require.NoError(r, r.host.Close(r.ctx))
	cache := r.newCache()
	r.node.Lake = cache
	r.node.WhileStopped(f)
	r.host, r.Service = r.start(cache)
}

func (r *rig) sortedRows() string {
	return strings.Join(slices.Sorted(strings.FieldsSeq(r.all())), " ")
}

func (r *rig) repairError() error {
	_, err := r.Lakes.RepairTable(r.ctx, flightrpc.RepairTable{Named: tableT, Execute: true})
	return err
}

// change writes and deletes random keys.
func (r *rig) change(random *rand.Rand) {
	rows := func(count int) string {
		var all []string
		for range count {
			n := random.IntN(200)
			all = append(all, fmt.Sprintf("[%d,%d]", random.IntN(3), n))
		}
		return strings.Join(all, " ")
	}
	r.write(rows(100))
	require.NoError(r, r.put(flightrpc.Put{Delete: true}, arrowtest.Rows(r, dayAndN, rows(30))))
}

func TestCheckNamesADamagedSnapshotAndRepairRestoresItFromTheLakeAndTheChangelog(t *testing.T) {
	for name, options := range map[string]protocol.Options{
		"one bucket":   {PrimaryKey: []string{"n"}},
		"shared files": {PrimaryKey: []string{"n"}, Buckets: 4},
		"partitions":   {PrimaryKey: []string{"day", "n"}, PartitionBy: []string{"day"}, Buckets: 2},
		"sums":         {PrimaryKey: []string{"n"}, Aggregates: map[string]string{"day": "sum"}},
	} {
		t.Run(name, func(t *testing.T) {
			options.Lake = true
			options.LakeFreshnessMs = 3_600_000
			run(t, options, func(r *rig) {
				random := rand.New(rand.NewPCG(1, 2))
				sample := sweep.NewSample(t, len(harms))
				for _, harm := range slices.Sorted(maps.Keys(harms)) {
					if name != "one bucket" && sample.Omits() {
						continue
					}
					for range 2 {
						r.change(random)
						r.sync()
					}
					require.Equal(r, name == "shared files", slices.ContainsFunc(r.dataFiles(), func(key string) bool { return strings.Contains(key, "-2147483647-") }))
					r.trimChangelogs()
					r.change(random) // which only the changelog and the snapshot have
					want := r.sortedRows()
					var key string
					r.restart(func() {
						require.Empty(r, r.checkSnapshots(true))
						key = r.harmSnapshot(harm)
					})
					require.Contains(r, r.checkSnapshots(harm == "flipped"), key)
					require.Error(r, r.readError(flightrpc.Selection{}))

					plan := r.repair(false)
					require.Equal(r, 1, plan.SnapshotsFromLake)
					require.Contains(r, r.checkSnapshots(true), key)
					require.Equal(r, plan, r.repair(true))
					require.Empty(r, r.checkSnapshots(true))
					require.False(r, r.repair(false).Needed)
					r.restart(func() {})
					require.Equal(r, want, r.sortedRows())
					var counted int64
					r.eachBucket(func(b *tablethost.Bucket) {
						rows, err := b.KV.CountSubmitted(r.ctx)
						require.NoError(r, err)
						counted += rows
					})
					require.Len(r, strings.Fields(want), int(counted))
					r.sync()
					require.Equal(r, want, r.inLake())
				}
			})
		})
	}
}

func TestASnapshotIsRestoredInTheNewestSchemaFromALakeThatHasAnOlderOne(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"n"}}, func(r *rig) {
		r.write("[7,1] [8,2]")
		r.sync()
		r.trimChangelogs()
		r.restart(func() { r.harmSnapshot("deleted") })
		require.NoError(r, r.alter(protocol.Alteration{Widen: protocol.Schema{Schema: arrowtest.Schema("day string")}}))
		require.Equal(r, 1, r.repair(true).SnapshotsFromLake)
		require.Equal(r, `["7",1] ["8",2]`, r.sortedRows())
	})
}

func TestRepairNeedsNoLakeWhileTheLeaderOrTheChangelogHasTheRows(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day", "n"}, PartitionBy: []string{"day"}}, func(r *rig) {
		r.write("[1,1] [1,2]")
		r.eachBucket(func(b *tablethost.Bucket) { require.NoError(r, b.KV.Snapshot(r.ctx)) })
		r.restart(func() { r.harmSnapshot("deleted") })
		require.Equal(r, 1, r.repair(true).SnapshotsFromRows, "from the changelog")
		require.Empty(r, r.checkSnapshots(true))

		r.trimChangelogs()
		r.harmSnapshot("flipped")
		require.Equal(r, 1, r.repair(true).SnapshotsFromRows, "from local files")
		r.restart(func() { require.Empty(r, r.checkSnapshots(true)) })
		require.Equal(r, "[1,1] [1,2]", r.sortedRows())
	})
}

func TestRepairLeavesASnapshotAsItIsUnlessItCanRestoreEveryRow(t *testing.T) {
	for reason, prepare := range map[string]func(r *rig){
		"the table has no lake": func(*rig) {},
		"the lake ends at offset 2, and the changelog begins at 3": func(r *rig) {
			r.sync()
			r.write("[1,3]")
		},
		"the lake is damaged too": func(r *rig) {
			r.write("[1,3]")
			r.sync()
			harms["flipped"](r, last(r.dataFiles(), 1))
		},
	} {
		t.Run(reason, func(t *testing.T) {
			options := protocol.Options{PrimaryKey: []string{"n"}}
			if !strings.Contains(reason, "no lake") {
				options.Lake = true
				options.LakeFreshnessMs = 3_600_000
			}
			run(t, options, func(r *rig) {
				r.write("[1,1] [1,2]")
				prepare(r)
				r.trimChangelogs()
				want := r.sortedRows()
				var key string
				r.restart(func() { key = r.harmSnapshot("flipped") })
				err := r.repairError()
				require.ErrorContains(r, err, reason)
				require.Equal(r, tableservice.DataLoss, tableservice.KindOf(err))

				r.restart(func() { require.Equal(r, key, r.harmSnapshot("flipped"), "which puts the bit back") })
				require.Equal(r, want, r.sortedRows())
			})
		})
	}
}

func TestRepairSaysThatTheLakeLacksTheVersionsOfDeletedKeys(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"n"}, VersionColumn: "day", VersionedDeletes: true}, func(r *rig) {
		r.write("[1,1]")
		r.sync()
		r.trimChangelogs()
		r.restart(func() { r.harmSnapshot("deleted") })
		require.Len(r, r.repair(false).Notes, 1)
	})
}
