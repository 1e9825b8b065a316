package laketable_test

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

var first laketable.Bucket

// fixture is a table with the pointer and the clock that a host would keep.
type fixture struct {
	testing.TB
	ctx     context.Context
	storage laketable.Storage
	def     laketable.Definition
	table   *laketable.Table
	index   *laketable.Index
	policy  laketable.Policy
	now     time.Time
	lastID  int32

	keepCutOff bool
}

func newFixture(t testing.TB, schema *arrow.Schema, primaryKey ...string) *fixture {
	f := &fixture{TB: t, ctx: t.Context(), now: time.UnixMilli(1_700_000_000_000)}
	f.policy.Now = func() time.Time { return f.now }
	f.def.PrimaryKey = primaryKey
	f.alter(schema)
	f.use(laketable.Storage{Store: mem.New(), Prefix: "lake/t", URL: "s3://bucket/lake/t", Metrics: laketable.NewMetricsCache(0)}, "")
	if len(primaryKey) > 0 {
		f.newIndex("")
	}
	return f
}

func (f *fixture) use(storage laketable.Storage, pointer string) {
	table, err := laketable.Load(f.ctx, storage, pointer)
	require.NoError(f, err)
	f.storage, f.table = storage, table
}

func (f *fixture) newIndex(dir string) {
	index, err := laketable.OpenIndex(dir, 64<<20)
	require.NoError(f, err)
	f.index = index
	f.Cleanup(func() { require.NoError(f, index.Close()) })
}

func (f *fixture) newest() arrowcast.Version { return f.def.Versions[len(f.def.Versions)-1] }

// alter adds a version, in which a field keeps its id if it keeps its name.
func (f *fixture) alter(schema *arrow.Schema) {
	before := arrowcast.Version{Schema: arrow.NewSchema(nil, nil)}
	if len(f.def.Versions) > 0 {
		before = f.newest()
	}
	next := arrowcast.Version{ID: int16(len(f.def.Versions)), Schema: arrowcast.PlainSchema(schema), Nested: map[int32][]int32{}}
	var number func(fields, old []arrow.Field, oldIDs []int32) []int32
	number = func(fields, old []arrow.Field, oldIDs []int32) (ids []int32) {
		for _, field := range fields {
			id, oldChildren := int32(0), []arrow.Field(nil)
			for i := range old {
				if old[i].Name == field.Name {
					id, oldChildren = oldIDs[i], arrowcast.Children(old[i].Type)
				}
			}
			if id == 0 {
				f.lastID++
				id = f.lastID
			}
			if children := arrowcast.Children(field.Type); len(children) > 0 {
				next.Nested[id] = number(children, oldChildren, before.Nested[id])
			}
			ids = append(ids, id)
		}
		return ids
	}
	next.Fields = number(next.Schema.Fields(), before.Schema.Fields(), before.Fields)
	f.def.Versions = append(f.def.Versions, next)
}

func sourceOf(batches ...laketable.Batch) laketable.Source {
	return func(context.Context) (laketable.Batch, error) {
		if len(batches) == 0 {
			return laketable.Batch{}, io.EOF
		}
		batch := batches[0]
		batches = batches[1:]
		return batch, nil
	}
}

// batch returns rows of the newest schema as the next batch of a bucket.
func (f *fixture) batch(b laketable.Bucket, rows arrow.RecordBatch, changes ...byte) laketable.Batch {
	return laketable.Batch{Rows: rows, SchemaID: f.newest().ID, Offset: f.table.Offset(b), Time: f.now.UnixMilli(), Changes: changes}
}

func (f *fixture) rows(text string) arrow.RecordBatch {
	return arrowtest.Rows(f, f.newest().Schema, text)
}

// write returns a change as it arrives from another node.
func (f *fixture) write(b laketable.Bucket, batches ...laketable.Batch) (sent laketable.Change) {
	change, err := f.table.Append(f.ctx, f.def, b, sourceOf(batches...), laketable.AppendOptions{Index: f.index})
	require.NoError(f, err)
	text, err := json.Marshal(change)
	require.NoError(f, err)
	require.NoError(f, json.Unmarshal(text, &sent))
	return sent
}

func (f *fixture) commit(changes ...laketable.Change) {
	next, err := f.table.Commit(f.ctx, f.def, changes, f.policy)
	require.NoError(f, err)
	f.table = next
}

func (f *fixture) append(b laketable.Bucket, rows arrow.RecordBatch, changes ...byte) {
	f.commit(f.write(b, f.batch(b, rows, changes...)))
}

// maintenance returns the changes of all buckets, given where each starts and whether it exists.
func (f *fixture) maintenance(effort laketable.Effort, retained func(laketable.Bucket) (int64, bool)) (changes []laketable.Change, err error) {
	m := f.table.NewMaintenance(f.def, f.policy)
	for b := range f.table.Offsets() {
		change := m.Drop(b)
		if start, exists := retained(b); exists {
			change, err = m.Bucket(f.ctx, b, start, effort)
		}
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// maintain trims every bucket to an offset, and returns the bytes that it wrote.
func (f *fixture) maintain(start int64) (bytes int64) {
	changes, err := f.maintenance(laketable.Compact, func(laketable.Bucket) (int64, bool) { return start, true })
	require.NoError(f, err)
	f.commit(changes...)
	return addedBytes(changes...)
}

func addedBytes(changes ...laketable.Change) (bytes int64) {
	for _, change := range changes {
		for _, file := range change.Added {
			bytes += file.Bytes
		}
	}
	return bytes
}

// sweep deletes what is unreferenced now.
func (f *fixture) sweep() {
	sweeper := laketable.Sweeper{KeepCutOff: f.keepCutOff}
	for range 2 {
		_, err := sweeper.Sweep(f.ctx, f.table, f.policy)
		require.NoError(f, err)
		f.now = f.now.Add(10 * time.Minute)
	}
}

func (f *fixture) read(b laketable.Bucket, o laketable.ReadOptions) (all []laketable.Rows, counters laketable.Counters) {
	r := f.table.Read(f.def, b, o)
	defer r.Close()
	for {
		rows, err := r.Next(f.ctx)
		if err == io.EOF {
			return all, r.Counters()
		}
		require.NoError(f, err)
		require.Equal(f, o.From, rows.Offset)
		o.From = rows.Next
		if rows.Batch != nil {
			require.Equal(f, cmp.Or(int64(len(rows.Offsets)), rows.Next-rows.Offset), rows.Batch.NumRows())
			all = append(all, rows)
		}
	}
}

// lines returns a log table's bucket as Tidemark reads it.
func (f *fixture) lines(b laketable.Bucket) (lines []string) {
	all, _ := f.read(b, laketable.ReadOptions{From: f.table.Start(b), To: f.table.Offset(b), Columns: f.newest()})
	for _, rows := range all {
		lines = append(lines, arrowtest.Lines(rows.Batch)...)
	}
	return lines
}

func (f *fixture) engine() *laketest.Table {
	return laketest.Open(f, f.storage.Store, f.storage.Prefix+"/"+f.table.Pointer())
}

// engineLines returns the table as an engine reads it.
func (f *fixture) engineLines() []string {
	engine := f.engine()
	return engine.Lines(engine.Current())
}

func (f *fixture) keys() (keys []string) {
	for request := (objstore.ListRequest{}); ; {
		page, err := f.storage.Store.List(f.ctx, request)
		require.NoError(f, err)
		for _, object := range page.Objects {
			keys = append(keys, object.Key)
		}
		if page.Next == "" {
			return keys
		}
		request.Token = page.Next
	}
}
