package lakehost

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// check returns the findings of the offline check, one a line.
func (r *rig) check(deep bool) string {
	r.Helper()
	var lines []string
	view := func(context.Context) (*meta.State, error) { return r.node.Meta.View(), nil }
	for f, err := range Verify(r.ctx, VerifyOptions{Store: r.store, View: view, Deep: deep}) {
		require.NoError(r, err)
		lines = append(lines, f.String())
	}
	return strings.Join(lines, "\n")
}

func (r *rig) repair(execute bool) protocol.Repair {
	r.Helper()
	result, err := r.Lakes.RepairTable(r.ctx, flightrpc.RepairTable{Named: tableT, Execute: execute})
	require.NoError(r, err)
	return result
}

// forgetLakes is what a restart does to the host's caches.
func (r *rig) forgetLakes() {
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	r.host.forget(r.table().ID)
}

func (r *rig) readError(selection flightrpc.Selection) error {
	p, err := r.Plans.Plan(r.ctx, "t", selection)
	require.NoError(r, err)
	if err := r.Plans.Pin(r.ctx, p); err != nil {
		return err
	}
	return r.Scans.Read(r.ctx, p, func(arrow.RecordBatch, protocol.Batch) error { return nil })
}

// dataFiles returns the keys of the current snapshot's data files, in the order of their versions.
func (r *rig) dataFiles() (keys []string) {
	lake := laketest.Open(r, r.store, r.state().MetadataKey)
	for _, e := range lake.Files(lake.Current()) {
		if key := strings.TrimPrefix(e.DataFile().FilePath(), "s3://bucket/"); !strings.HasSuffix(key, ".deletes.parquet") {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (r *rig) edit(key string, change func([]byte) []byte) {
	data, err := r.store.Get(r.ctx, key)
	require.NoError(r, err)
	require.NoError(r, r.store.Put(r.ctx, key, change(data)))
}

var harms = map[string]func(r *rig, key string){
	"deleted":   func(r *rig, key string) { require.NoError(r, r.store.Delete(r.ctx, key)) },
	"truncated": func(r *rig, key string) { r.edit(key, func(data []byte) []byte { return data[:len(data)/2] }) },
	"flipped": func(r *rig, key string) {
		r.edit(key, func(data []byte) []byte {
			at := len(data) / 2
			if strings.HasSuffix(key, ".parquet") {
				at = strings.Index(string(data), "\x28\xb5\x2f\xfd") + 12 // in the first zstd frame
			}
			data[at] ^= 1
			return data
		})
	},
}

// kindsOfFile choose a file of a lake whose last commit has added a file of each kind.
var kindsOfFile = map[string]func(r *rig) string{
	"metadata":         func(r *rig) string { return r.state().MetadataKey },
	"earlier metadata": func(r *rig) string { return last(r.files(".json"), 2) },
	"list":             func(r *rig) string { return last(r.files(".list.avro"), 1) },
	"earlier list":     func(r *rig) string { return last(r.files(".list.avro"), 2) },
	"manifest":         func(r *rig) string { return last(r.files(".manifest.avro"), 1) },
	"other manifest":   func(r *rig) string { return last(r.files(".manifest.avro"), 2) },
	"data":             func(r *rig) string { return last(r.dataFiles(), 1) },
	"deletes":          func(r *rig) string { return last(r.files(".deletes.parquet"), 1) },
}

func last(keys []string, n int) string { return keys[len(keys)-n] }

func sequence(from, to int) string {
	var rows []string
	for n := from; n < to; n++ {
		rows = append(rows, fmt.Sprintf("[1,%d]", n))
	}
	return strings.Join(rows, " ")
}

func TestCheckNamesEachKindOfDamagedFileAndRepairRebuildsAPrimaryKeyTable(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"n"}, Buckets: 2}, func(r *rig) {
		r.write(sequence(100, 150))
		step := 1
		for _, kind := range slices.Sorted(maps.Keys(kindsOfFile)) {
			for _, harm := range slices.Sorted(maps.Keys(harms)) {
				r.sync()
				step++
				r.write(fmt.Sprintf("[%d,100]", step))
				r.sync()
				want := r.inLake()
				require.Empty(r, r.check(true))
				key := kindsOfFile[kind](r)
				harms[harm](r, key)
				r.forgetLakes()
				require.Contains(r, r.check(harm == "flipped"), key, "%s %s", harm, kind)
				require.Empty(r, r.repair(true).Lost)
				require.Empty(r, r.check(true), "%s %s", harm, kind)
				require.Equal(r, want, r.inLake(), "%s %s", harm, kind)
				require.Empty(r, r.sync().Error)
			}
		}
	})
}

func TestALogTableLosesNoRowWithAnyOfItsMetadata(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.host.o.Policy.TargetFileBytes = 1 << 10 // so that a trim writes a delete file, and nothing is merged
		r.write(sequence(100, 200))
		r.pass(settle)
		start, end := 100, 200
		for _, kind := range slices.Sorted(maps.Keys(kindsOfFile)) {
			for _, harm := range slices.Sorted(maps.Keys(harms)) {
				if kind == "data" {
					continue
				}
				r.write(sequence(end, end+1))
				end++
				start++
				r.trim(int64(start - 100))
				r.sync()
				key := kindsOfFile[kind](r)
				harms[harm](r, key)
				r.forgetLakes()
				require.Contains(r, r.check(harm == "flipped"), key, "%s %s", harm, kind)
				require.Empty(r, r.repair(true).Lost)
				require.Empty(r, r.check(true), "%s %s", harm, kind)
				require.Equal(r, sequence(start, end), r.inLake(), "%s %s", harm, kind)
				require.Equal(r, sequence(start, end), r.all(), "%s %s", harm, kind)
			}
		}
	})
}

func TestALakeIsRebuiltFromItsDataFilesAlone(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		for n := range 7 { // merged files beside those that they replace
			r.write(fmt.Sprintf("[1,%d] [2,%d]", n, n))
			r.sync()
		}
		r.pass(logRetention + freshness)
		r.write("[2,7]")
		r.sync()
		want := r.inLake()
		require.NoError(r, r.store.Delete(r.ctx, slices.Concat(r.files(".json"), r.files(".avro"))...))
		r.forgetLakes()
		require.ErrorContains(r, r.readError(flightrpc.Selection{}), "tidemark table repair")

		writes := r.store.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate)
		plan := r.repair(false)
		require.Equal(r, writes, r.store.Count(objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate))
		require.EqualValues(r, 15, plan.RowsFromFiles)
		stored := r.files(".parquet")
		require.Equal(r, plan, r.repair(true))
		lake := laketest.Open(r, r.store, r.state().MetadataKey)
		listed := lake.Files(lake.Snapshots[0]) // the round after the repair merges some
		require.NotEmpty(r, listed)
		for _, e := range listed {
			isListed := func(key string) bool { return strings.HasSuffix(e.DataFile().FilePath(), key) }
			require.True(r, slices.ContainsFunc(stored, isListed), "the files are listed as they are")
		}
		r.pass(settle)
		require.Equal(r, want, r.inLake())
		require.Equal(r, want, r.all())
		require.Equal(r, "[2,7]", r.read(flightrpc.Selection{Filter: "n > 6"}))
		require.Empty(r, r.check(true))
	})
}

func TestRowsOfALostFileComeBackFromTheLog(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		for n := range 3 {
			r.write(sequence(100+2*n, 102+2*n))
			r.sync()
		}
		harms["deleted"](r, r.dataFiles()[1])
		result := r.repair(true)
		require.EqualValues(r, 2, result.RowsFromLog)
		require.Empty(r, result.Lost)
		r.pass(settle)
		require.Equal(r, sequence(100, 106), r.inLake())
		require.Equal(r, sequence(100, 106), r.all())
	})
}

func TestLostOffsetsAreNamedAndFailOnlyTheirReadsUntilTheirFileIsBack(t *testing.T) {
	for lost, harm := range []string{"deleted", "flipped", "truncated"} {
		options := logOptions()
		options.RetentionMs = (24 * time.Hour).Milliseconds()
		run(t, options, func(r *rig) {
			r.host.o.Policy.TargetFileBytes = 1 << 10 // so that nothing is merged
			var times []int64
			for n := range 3 {
				times = append(times, r.node.Now().UnixMilli())
				r.write(sequence(100+2*n, 102+2*n))
				r.pass(freshness)
			}
			r.pass(settle)
			key := r.dataFiles()[lost]
			backup, err := r.store.Get(r.ctx, key)
			require.NoError(r, err)
			harms[harm](r, key)
			from, to := int64(2*lost), int64(2*lost+2)
			named := fmt.Sprintf("offsets %d to %d of bucket 0", from, to-1)
			require.ErrorContains(r, r.readError(flightrpc.Selection{}), named)

			result := r.repair(true)
			require.Equal(r, []protocol.LostRange{{From: from, To: to}}, result.Lost)
			r.write("[1,106]")
			r.pass(settle)
			require.Empty(r, r.status().Error)
			require.Equal(r, []string{named + " are lost"}, r.status().Notes)
			require.Equal(r, strings.TrimSpace(sequence(100, 100+int(from))+" "+sequence(100+int(to), 107)), r.inLake())
			for _, selection := range []flightrpc.Selection{{}, {Filter: "n > 0"}, {Offset: new(from + 1)}, {Timestamp: &times[lost]}} {
				err := r.readError(selection)
				require.ErrorContains(r, err, named)
				require.Equal(r, tableservice.DataLoss, tableservice.KindOf(err))
			}
			require.Equal(r, sequence(100+int(to), 107), r.read(flightrpc.Selection{Offset: &to}))
			require.Contains(r, r.check(true), "lost: gap in a lake: table default.t: "+named)
			require.NotContains(r, r.check(true), "damage")
			require.False(r, r.repair(true).Needed)
			require.Equal(r, harm != "deleted", len(result.Quarantined) == 1)
			require.Subset(r, r.files(".parquet"), result.Quarantined)

			require.NoError(r, r.store.Put(r.ctx, key, backup))
			require.Empty(r, r.repair(true).Lost)
			r.pass(settle)
			require.Equal(r, sequence(100, 107), r.all())
			require.Empty(r, r.status().Notes)
		})
	}
}

func TestARepairGivesNothingUpWhileTheStoreFails(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.pass(settle)
		r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
			if op.Kind == objstore.OpReadRange {
				return faultstore.Fault{Err: objstore.ErrDenied}
			}
			return faultstore.Fault{}
		})
		_, err := r.Lakes.RepairTable(r.ctx, flightrpc.RepairTable{Named: tableT, Execute: true})
		require.ErrorIs(r, err, objstore.ErrDenied)
		r.store.SetInjector(nil)
		require.Equal(r, "[1,1]", r.all())
	})
}

func TestDamageOfAnEarlierSnapshotCostsOnlyTheHistoryUpToIt(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		for n := range 3 {
			r.write(sequence(n, n+1))
			r.sync()
		}
		before := laketest.Open(r, r.store, r.state().MetadataKey).Snapshots
		harms["deleted"](r, last(r.files(".list.avro"), 3))
		require.Equal(r, 2, r.repair(true).ExpiredSnapshots)
		require.Equal(r, before[2:], laketest.Open(r, r.store, r.state().MetadataKey).Snapshots)
	})
}
