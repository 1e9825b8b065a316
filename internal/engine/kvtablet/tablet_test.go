package kvtablet

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/base/scratchfs"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var version = arrowcast.Positional(arrowtest.Schema("k int64 not null, n int64, s string"))

type rig struct {
	*Tablet
	t        testing.TB
	fixture  *tablettest.Fixture
	options  Options
	counters Counters
}

func newRig(t testing.TB, dir string, table protocol.Options) *rig {
	r := &rig{t: t, fixture: tablettest.New(t, version.Schema)}
	env, err := NewEnv(dir, memplan.Plan{}, 0, &r.counters, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	r.fixture.Options.Changelog, table.PrimaryKey = true, []string{"k"}
	r.options = Options{
		Env: env, Name: "0", Log: r.fixture.Open(), Table: table, Versions: func() []arrowcast.Version { return []arrowcast.Version{version} },
		Objects: mem.New(), Prefix: "kv/", Store: r.fixture.Options.Store, ManifestKey: "manifest", Now: r.fixture.Options.Now,
	}
	require.NoError(t, r.reopen())
	t.Cleanup(func() {
		r.close()
		require.NoError(t, env.Close())
	})
	return r
}

func (r *rig) close() {
	if r.Tablet != nil {
		require.NoError(r.t, r.Close())
		require.NoError(r.t, r.Discard())
	}
	r.Tablet = nil
}

// reopen loses the local files and the prewrite buffer.
func (r *rig) reopen() (err error) {
	r.close()
	r.Tablet, err = Open(r.t.Context(), r.options)
	return err
}

func (r *rig) batch(columns, rows string) Write {
	selected, err := version.Select(strings.Fields(columns))
	require.NoError(r.t, err)
	return Write{Rows: arrowtest.Rows(r.t, selected.Schema, rows), Columns: selected, WriterID: -1, Sequence: -1}
}

func (r *rig) submit(w Write) *Pending {
	r.t.Helper()
	pending, err := r.Submit(r.t.Context(), w)
	require.NoError(r.t, err)
	return pending
}

func (r *rig) upsert(columns, rows string) {
	require.NoError(r.t, r.submit(r.batch(columns, rows)).Wait(r.t.Context()))
}

func (r *rig) drain(s *Scan) (lines []string) {
	defer s.Close()
	for {
		rows, err := s.Next(7)
		require.NoError(r.t, err)
		if rows.NumRows() == 0 {
			return lines
		}
		lines = append(lines, arrowtest.Lines(rows)...)
	}
}

func (r *rig) current() string {
	s, err := r.Scan()
	require.NoError(r.t, err)
	return strings.Join(r.drain(s), " ")
}

func (r *rig) changes(from int64) (lines []string) {
	read, err := r.options.Log.Read(r.t.Context(), logtablet.ReadRequest{From: from, To: math.MaxInt64, MaxBytes: 1 << 30})
	require.NoError(r.t, err)
	for _, b := range read.Batches {
		rows, err := b.Decode(version.Schema)
		require.NoError(r.t, err)
		for i, line := range arrowtest.Lines(rows) {
			lines = append(lines, arrowbatch.ChangeName(b.Changes()[i])+line)
		}
	}
	return lines
}

func TestMergeRules(t *testing.T) {
	for want, table := range map[string]protocol.Options{
		`[1,3,"c"]`:  {},
		`[1,5,"b"]`:  {Merge: protocol.MergeFirst},
		`[1,5,"z"]`:  {VersionColumn: "n"},
		`[1,13,"a"]`: {Aggregates: map[string]string{"n": "sum", "s": "min"}},
		`[1,3,"z"]`:  {Aggregates: map[string]string{"n": "min", "s": "max"}},
	} {
		r := newRig(t, "", table)
		r.upsert("k n s", `[1,5,"b"] [1,5,"z"]`)
		r.upsert("k n s", `[1,null,"a"] [1,3,"c"]`)
		require.Equal(t, want, r.current())
	}
}

func TestChangelogOfPartialUpdatesAndDeletes(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n", `[1,5]`)
	w := r.batch("k s", `[1,"a"] [2,null] [1,null] [1,"b"]`)
	w.Changes = []byte{arrowbatch.UpdateAfter, arrowbatch.Delete, arrowbatch.Delete, arrowbatch.Insert}
	require.NoError(t, r.submit(w).Wait(t.Context()))
	require.Equal(t, []string{`+I[1,5,null]`, `-U[1,5,null]`, `+U[1,5,"a"]`, `-D[1,5,"a"]`, `+I[1,null,"b"]`}, r.changes(0))
}

func TestAnOverflowRefusesTheWholeWrite(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
	_, err := r.Submit(t.Context(), r.batch("k n", `[1,"9223372036854775807"] [1,1]`))
	require.ErrorContains(t, err, `key k="1" overflows`)
	r.upsert("k n", `[1,1]`)
	require.Equal(t, `[1,1,null]`, r.current())
}

func TestReadsNeverSeeThePrewriteBufferWhichRecoveryRebuilds(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}})
	r.upsert("k n", `[1,1]`)
	gate := faultstore.NewGate(faultstore.Writes)
	defer gate.Open()
	r.fixture.Objects.SetInjector(gate.Inject)
	r.submit(r.batch("k n", `[1,10] [2,10]`))
	require.NoError(t, r.Snapshot(t.Context()))
	require.NoError(t, r.reopen())
	last := r.submit(r.batch("k n", `[1,100]`))

	found, err := r.Lookup(r.batch("k", `[2] [1]`).Rows, MaxResultBytes)
	require.NoError(t, err)
	require.Equal(t, `[1,1,null]`, arrowtest.Text(found))
	scan, err := r.Scan()
	require.NoError(t, err)
	gate.Open()
	require.NoError(t, last.Wait(t.Context()))
	require.Equal(t, `[1,111,null] [2,10,null]`, r.current())
	require.Equal(t, []string{`[1,1,null]`}, r.drain(scan))
	require.EqualValues(t, 1, scan.Offset)
}

func (r *rig) tableObjects() (keys []string) {
	page, err := r.options.Objects.List(r.t.Context(), objstore.ListRequest{})
	require.NoError(r.t, err)
	for _, object := range page.Objects {
		if strings.HasSuffix(object.Key, ".sst") {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

func TestSnapshotsAreIncrementalAndBoundTheReplay(t *testing.T) {
	r := newRig(t, t.TempDir(), protocol.Options{})
	r.upsert("k", `[1]`)
	require.NoError(t, r.Snapshot(t.Context()))
	r.storeManifestOfRelease070()
	first := r.tableObjects()
	require.NoError(t, r.reopen())
	r.upsert("k", `[2]`)
	require.NoError(t, r.Trim(t.Context(), 2))
	require.Len(t, r.tableObjects(), 2)
	require.Subset(t, r.tableObjects(), first)
	r.storeManifestOfRelease070()
	text, _ := r.options.Store.Get("manifest")
	require.Regexp(t, `^{"v":1,"offset":2,"leader_epoch":1,"files":\[({"dir":"0000000001/\w+","name":"[^"]+","size":\d+,"crc32c":\d+},?)+\],"purged":2,"rows":2}$`, string(text))
	r.upsert("k", `[3]`)
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,null,null] [2,null,null] [3,null,null]`, r.current())
	require.EqualValues(t, 1, r.counters.ReplayedRows.Load())
}

func TestADamagedSnapshotFallsBackToTheChangelogOrFails(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k", `[1]`)
	require.NoError(t, r.Snapshot(t.Context()))
	require.NoError(t, r.options.Objects.Delete(t.Context(), r.tableObjects()...))
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,null,null]`, r.current())

	require.NoError(t, r.Trim(t.Context(), 1))
	require.NoError(t, r.options.Objects.Put(t.Context(), r.tableObjects()[0], make([]byte, 1<<16)))
	require.ErrorIs(t, r.reopen(), logtablet.ErrDataLoss)
}

func TestAFencedLeaderCannotReplaceTheSnapshot(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k", `[1]`)
	stale := r.Tablet
	r.fixture.Start(1)
	r.Tablet, r.options.Name, r.options.Log = nil, "1", r.fixture.Open()
	require.NoError(t, r.reopen())
	require.ErrorIs(t, stale.Snapshot(t.Context()), logtablet.ErrFailed)
	require.NoError(t, stale.Close())
}

func TestSumsMatchAMapThroughRetriesCrashesAndFailover(t *testing.T) {
	r := newRig(t, "", protocol.Options{Aggregates: map[string]string{"n": "sum"}}).withTinyBuffers()
	random, model, folded := rand.New(rand.NewPCG(1, 1)), map[int]int{}, map[string]bool{}
	node, sequence, offset := catalog.NodeID(1), int32(0), int64(0)
	for range 120 {
		var inFlight []Write
		for range 1 + random.IntN(logtablet.WindowSize) {
			var rows string
			var changes []byte
			for range 1 + random.IntN(3) {
				key, n, change := random.IntN(12), random.IntN(100), arrowbatch.Insert
				model[key] += n
				if random.IntN(2) == 0 {
					change = arrowbatch.Delete
					delete(model, key)
				}
				rows, changes = rows+fmt.Sprintf("[%d,%d]", key, n), append(changes, change)
			}
			w := r.batch("k n", rows)
			w.Changes, w.WriterID, w.Sequence = changes, 7, sequence
			sequence++
			inFlight = append(inFlight, w)
		}
		for _, w := range inFlight[:random.IntN(len(inFlight)+1)] {
			r.submit(w)
		}
		switch random.IntN(8) {
		case 0:
			require.NoError(t, r.options.Log.Close(t.Context()))
			node = 3 - node
			fallthrough
		case 1, 2:
			r.fixture.Start(node)
			r.options.Log = r.fixture.Open()
			fallthrough
		case 3:
			require.NoError(t, r.reopen())
		case 4:
			require.NoError(t, r.Trim(t.Context(), offset))
		case 5:
			require.NoError(t, r.rows.flush(t.Context()))
		case 6:
			require.NoError(t, r.SnapshotFlushed(t.Context()))
		}
		r.rebuildFilterSoon()
		var last *Pending
		for _, w := range inFlight {
			last = r.submit(w)
		}
		require.NoError(t, last.Wait(t.Context()))

		for offset < r.options.Log.HighWatermark() {
			for _, line := range r.changes(offset) {
				require.Equal(t, line[0] == '-', folded[line[2:]], line)
				folded[line[2:]] = true
				if line[0] == '-' {
					delete(folded, line[2:])
				}
				offset++
			}
		}
		var want []string
		for _, key := range slices.Sorted(maps.Keys(model)) {
			want = append(want, fmt.Sprintf("[%d,%d,null]", key, model[key]))
		}
		require.Equal(t, strings.Join(want, " "), r.current())
		require.ElementsMatch(t, want, slices.Collect(maps.Keys(folded)))
	}
}

func TestAFullDiskFailsOnlyTheTabletAndLosesNothing(t *testing.T) {
	r := newRig(t, t.TempDir(), protocol.Options{})
	r.close()
	var writesLeft atomic.Int64
	r.options.Env.fs = scratchfs.New(errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpCreate) && writesLeft.Add(-1) < 0 {
			return syscall.ENOSPC
		}
		return nil
	})))
	writesLeft.Store(math.MaxInt64)
	require.NoError(t, r.reopen())
	for writes := range int64(6) {
		r.upsert("k n", fmt.Sprintf("[%d,1]", writes))
		want := r.current()
		writesLeft.Store(writes)
		if err := r.Snapshot(t.Context()); err != nil || writes == 0 {
			require.ErrorIs(t, err, syscall.ENOSPC)
		}
		writesLeft.Store(math.MaxInt64)
		require.NoError(t, r.reopen())
		require.Equal(t, want, r.current())
	}
}

func TestReplayOnAFullDiskFails(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	for k := range 20 {
		r.upsert("k s", fmt.Sprintf(`[%d,%q]`, k, strings.Repeat("x", 200<<10)))
	}
	r.close()
	r.options.Tablets = 10_000 // the smallest buffer
	r.options.Env.fs = scratchfs.New(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate {
			return syscall.ENOSPC
		}
		return nil
	})))
	require.ErrorIs(t, r.reopen(), syscall.ENOSPC)
}

func TestAScanKeepsAColumnDroppedAfterItsStart(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n s", `[1,2,"a"]`)
	s, err := r.Scan()
	require.NoError(t, err)
	dropped := version.At([]int{0, 1})
	dropped.ID = 1
	r.o.Versions = func() []arrowcast.Version { return []arrowcast.Version{version, dropped} }
	require.Equal(t, []string{`[1,2,"a"]`}, r.drain(s))
}
