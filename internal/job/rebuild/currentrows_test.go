package rebuild

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// changedSince returns the current rows that the changelog has from a time on, by id, and counts those changes.
func (r *rig) changedSince(fromMs int64) (current map[int]agedRow, changes int) {
	current = map[int]agedRow{}
	for b := range bucketsOf(r.table()) {
		ticket := b.ticket(r.table())
		ticket.Timestamp = &fromMs
		ticket.Merge = false
		require.NoError(r.t, r.service.scan(r.ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			for i, line := range arrowtest.Lines(rows) {
				var values [3]int
				if err := json.Unmarshal([]byte(line), &values); err != nil {
					return err
				}
				changes++
				current[values[0]] = agedRow{id: values[0], zone: values[1], n: values[2], commitMs: info.CommitTimestamp}
				if info.Changes[i] == arrowbatch.Delete {
					delete(current, values[0])
				}
			}
			return nil
		}))
	}
	return current, changes
}

func (r *rig) trimBefore(ms int64) {
	for b := range bucketsOf(r.table()) {
		wire := tableservice.WireBucket(b.id)
		offset, err := r.tables.Buckets.OffsetForTimestamp(r.ctx, wire, ms)
		require.NoError(r.t, err)
		_, err = r.tables.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: wire, Offset: offset})
		require.NoError(r.t, err)
	}
}

func TestKeyedRowsKeepTheTimeOfTheirLastChangeThroughRebuilds(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(4, 12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, modelColumns, keyedBy("id"), func(t *testing.T, r *rig) {
				random := rand.New(rand.NewPCG(seed, 4))
				want := map[int]agedRow{}
				trimmedMs := r.node.Now().UnixMilli()
				for range 4 {
					changeRandomRows(r, random, want)
					if random.IntN(2) == 0 {
						trimmedMs += random.Int64N(r.node.Now().UnixMilli() - trimmedMs)
						r.trimBefore(trimmedMs)
					}
					shape := pick(random, protocol.Reshape{}, protocol.Reshape{Where: "zone != 1"},
						protocol.Reshape{PrimaryKey: []string{"zone", "id"}, PartitionBy: []string{"zone"}})
					shape.Buckets = 1 + random.Int32N(4)
					r.start(shape)
					for range 5 {
						r.pass(time.Duration(random.IntN(30_000)) * time.Microsecond)
						r.interrupt()
					}
					r.done()
					maps.DeleteFunc(want, func(_ int, row agedRow) bool { return shape.Where != "" && row.zone == 1 })

					all, changes := r.changedSince(0)
					require.Len(t, all, len(want))
					for id, row := range want {
						require.Equal(t, row.modelRow, all[id].modelRow)
						require.GreaterOrEqual(t, all[id].commitMs, row.commitMs)
					}
					if shape.Where == "" {
						require.Equal(t, len(want), changes, "each row is copied once")
					}
					retained := maps.Clone(want)
					maps.DeleteFunc(retained, func(_ int, row agedRow) bool { return row.commitMs < trimmedMs })
					got, _ := r.changedSince(trimmedMs)
					require.Equal(t, retained, got)
				}
			})
		})
	}
}

func TestKeyedRowsThatChangeDuringARebuildKeepTheirTimes(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(4, 12)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 3}, func(t *testing.T, r *rig) {
				random := rand.New(rand.NewPCG(seed, 5))
				want := map[int]agedRow{}
				changeRandomRows(r, random, want)
				shape := pick(random, protocol.Reshape{}, protocol.Reshape{Where: "n < 700000"},
					protocol.Reshape{PrimaryKey: []string{"zone", "id"}, PartitionBy: []string{"zone"}})
				shape.Buckets = 1 + random.Int32N(4)
				r.stop()
				r.memoryBytes = pick[int64](random, 256, 1<<20)
				release := r.holdBack()
				r.start(shape)
				changeRandomRows(r, random, want) // before the scans
				r.startService()
				changeRandomRows(r, random, want)
				release()
				r.done()
				maps.DeleteFunc(want, func(_ int, row agedRow) bool { return shape.Where != "" && row.n >= 700_000 })
				got, _ := r.changedSince(0)
				require.Equal(t, want, got)
			})
		})
	}
}

// Consumers order the records of a key by their times, if it has moved to another partition.
func TestTheDeleteOfALeftOutRowIsNotOlderThanItsLastChange(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Second} { // so that it is sent during the pause, or before
		run(t, modelColumns, keyedBy("id"), func(t *testing.T, r *rig) {
			release := r.holdBack()
			r.start(protocol.Reshape{Where: "n = 0", Buckets: 1})
			r.node.Jump(time.Second)
			changedMs := r.node.Now().UnixMilli()
			r.write(modelColumns, "[1,0,1]")
			r.node.Jump(wait)
			release()
			r.done()
			current, changes := r.changedSince(changedMs)
			require.Empty(t, current)
			require.Equal(t, 1, changes)
		})
	}
}

func TestChangesShareTheirLatestTimeOnceSeveralPausesHaveFailed(t *testing.T) {
	run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}, func(t *testing.T, r *rig) {
		r.memoryBytes = 1 << 20
		r.interrupt()
		r.hooks.set(func(h *hooks) { h.unsettled = tableservice.Errorf(tableservice.Aborted, "not yet") })
		r.start(protocol.Reshape{})
		r.pass(time.Minute)
		paused := make(chan struct{})
		r.hooks.set(func(h *hooks) { h.sealed = sync.OnceFunc(func() { close(paused) }) })
		<-paused // the next attempt is seconds away
		for _, row := range []string{"[1,0,0]", "[2,0,0]"} {
			r.node.Jump(time.Second)
			r.write(modelColumns, row)
		}
		latestMs := r.node.Now().UnixMilli()
		r.node.Jump(time.Second)
		r.hooks.set(func(h *hooks) { h.unsettled = nil })
		require.Contains(t, strings.Join(r.done().Notes, " "), "Earlier updates and deletes are only in the old table")
		got, _ := r.changedSince(0)
		require.Equal(t, map[int]agedRow{1: {modelRow{id: 1}, latestMs}, 2: {modelRow{id: 2}, latestMs}}, got)
	})
}

func TestKeysThatDoNotFitInMemoryAreSortedOnDisk(t *testing.T) {
	for name, dir := range map[string]string{"usable": t.TempDir(), "broken": filepath.Join(os.DevNull, "sort")} {
		t.Run(name, func(t *testing.T) {
			run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}, func(t *testing.T, r *rig) {
				r.memoryBytes = 2 * minSortBytes
				r.sortDir = dir
				r.interrupt()
				random := rand.New(rand.NewPCG(1, 6))
				for n := range 10 {
					var texts []string
					for range 1500 {
						texts = append(texts, fmt.Sprintf("[%d,0,%d]", random.IntN(10_000)-5000, n))
					}
					r.write(modelColumns, strings.Join(texts, " "))
					r.node.Jump(time.Second)
				}
				want, _ := r.changedSince(0)
				if name == "broken" {
					for id, row := range want {
						want[id] = agedRow{row.modelRow, r.node.Now().UnixMilli()}
					}
				}
				r.rebuild(protocol.Reshape{Buckets: 2})
				got, _ := r.changedSince(0)
				require.Equal(t, want, got)
			})
		})
	}
}

func changeRandomRows(r *rig, random *rand.Rand, current map[int]agedRow) {
	for range 15 {
		var texts []string
		for range 1 + random.IntN(5) {
			id := random.IntN(40)
			row := agedRow{id: id, zone: id % 3, n: random.IntN(1e6), commitMs: r.node.Now().UnixMilli()}
			current[id] = row
			texts = append(texts, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
		}
		r.write(modelColumns, strings.Join(texts, " "))
		id := random.IntN(40)
		r.delete("id int32, zone int32", fmt.Sprintf("[%d,%d]", id, id%3))
		delete(current, id)
		r.node.Jump(time.Second)
	}
}

func TestARowBeforeTheSearchedChangesGetsTheTimeOfTheFirstOfThem(t *testing.T) {
	run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}, func(t *testing.T, r *rig) {
		r.write(modelColumns, "[1,0,0]")
		r.node.Jump(time.Second)
		searchedMs := r.node.Now().UnixMilli()
		r.write(modelColumns, strings.Join(slices.Repeat([]string{"[2,0,0]"}, minSearchedChanges), " ")+" [2,0,7]")
		r.node.Jump(time.Second)
		r.rebuild(protocol.Reshape{})
		got, _ := r.changedSince(0)
		require.Equal(t, map[int]agedRow{1: {modelRow{id: 1}, searchedMs}, 2: {modelRow{id: 2, n: 7}, searchedMs}}, got)
	})
}

func TestConsumersHaveAWholeRetentionForTheCopiesOfOldRows(t *testing.T) {
	run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, RetentionMs: time.Hour.Milliseconds()}, func(t *testing.T, r *rig) {
		r.write(modelColumns, "[1,0,0]")
		r.node.Pass(2 * time.Hour)
		r.rebuild(protocol.Reshape{})
		r.node.Pass(50 * time.Minute)
		_, changes := r.changedSince(0)
		require.Equal(t, 1, changes)
		r.node.Pass(30 * time.Minute)
		_, changes = r.changedSince(0)
		require.Zero(t, changes)
		require.Equal(t, "[1,0,0]", r.rows())
	})
}

func TestRowsWhoseChangesExpireDuringTheCopyAreNotLost(t *testing.T) {
	run(t, modelColumns, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1, RetentionMs: 60_000}, func(t *testing.T, r *rig) {
		r.write(modelColumns, "[1,0,0] [2,0,0]")
		r.stop()
		r.start(protocol.Reshape{})
		record, err := r.service.find(r.table(), 0)
		require.NoError(t, err)
		a := &attempt{service: r.service, o: &r.service.o, record: record, log: r.service.o.Log}
		require.NoError(t, a.claim(r.ctx))
		_, err = a.follow(r.ctx)
		require.NoError(t, err)
		c, err := newCopier(a)
		require.NoError(t, err)
		b, err := c.bucketCopy(slices.Collect(bucketsOf(a.old))[0])
		require.NoError(t, err)

		require.NoError(t, b.withTransforms(func() error { return b.scanCurrentRows(r.ctx, minSearchedChanges) }))
		r.node.Pass(90 * time.Second)
		_, changes := r.changedSince(0)
		require.Equal(t, 2, changes, "the rebuild doubles the retention")
		r.node.Pass(90 * time.Second)
		require.NoError(t, c.copyDeferredRows(r.ctx, []*bucketCopy{b}))
		require.Empty(t, r.lines(a.staged.Name))
		require.NoError(t, b.withTransforms(func() error { return b.completeCurrentRows(r.ctx) }))
		require.Equal(t, []string{"[1,0,0]", "[2,0,0]"}, r.lines(a.staged.Name))
		require.EqualValues(t, 2, c.progress())
		r.startService()
	})
}

func TestVersionedDeletesExpireOnTimeDespiteRebuilds(t *testing.T) {
	const schema = "id int32, v int64"
	options := protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v", VersionedDeletes: true, DeleteRetentionMs: time.Hour.Milliseconds()}
	run(t, schema, options, func(t *testing.T, r *rig) {
		for i, deleted := range []string{"[2,5] [4,5]", "[1,5] [3,5]"} {
			r.delete(schema, deleted)
			r.node.Jump(25 * time.Minute)
			r.rebuild(protocol.Reshape{Buckets: int32(1 + i)})
		}
		for _, want := range []string{"", "[2,1] [4,1]", "[1,1] [2,1] [3,1] [4,1]"} {
			r.write(schema, "[1,1] [2,1] [3,1] [4,1]")
			require.Equal(t, want, r.rows())
			r.node.Jump(20 * time.Minute)
		}
	})
}

func TestRowsExpireByTheirLastWriteDespiteRebuildsWithoutTheirChanges(t *testing.T) {
	const schema = "id int32, v int64"
	options := protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2, RowTTLMs: (10 * time.Hour).Milliseconds()}
	run(t, schema, options, func(t *testing.T, r *rig) {
		for _, rows := range []string{"[2,1] [4,1]", "[1,1] [5,1]", "[3,1]"} {
			r.write(schema, rows)
			r.node.Jump(2 * time.Hour)
		}
		r.trimBefore(r.node.Now().UnixMilli())
		r.write(schema, "[6,1]")
		// The second finds all rows in the changelog, with the times of their copies. The third leaves one out.
		for _, shape := range []protocol.Reshape{{Buckets: 3}, {Buckets: 1}, {Where: "id != 5"}} {
			r.rebuild(shape)
			r.node.Jump(time.Hour)
		}
		for _, want := range []string{"[1,1] [2,1] [3,1] [4,1] [6,1]", "[1,1] [3,1] [6,1]", "[3,1] [6,1]", "[6,1]", ""} {
			r.node.Pass(20 * time.Minute)
			require.Equal(t, want, r.rows())
			r.node.Jump(100 * time.Minute)
		}
	})
}
