package debezium

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const placeholder = "__debezium_unavailable_value"

// pipeline is an ingestion in memory, with its topic, its errors table and a table of the columns id and v.
type pipeline struct {
	t         *testing.T
	options   protocol.Options
	schema    *arrow.Schema
	converter *convert.Converter
	checker   *Checker

	topic, rejected []convert.Record
	rows            map[string]arrow.RecordBatch // of one row each
	last            *convert.Batch
}

func newPipeline(t *testing.T, spec protocol.IngestionSpec) *pipeline {
	spec.Format = protocol.FormatDebezium
	p := &pipeline{t: t, options: spec.Options, converter: convert.New(spec, nil, 1<<20), rows: map[string]arrow.RecordBatch{}}
	if p.options.PrimaryKey == nil {
		p.options.PrimaryKey = []string{"id"}
	}
	p.schema = arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: p.options.PrimaryKey[0] != "id"},
		{Name: "v", Type: arrow.BinaryTypes.String, Nullable: p.options.PrimaryKey[0] != "v"},
	}, nil)
	p.converter.SetTableOptions(p.options)
	p.checker = NewChecker(spec, p, false)
	return p
}

func (p *pipeline) Lookup(_ context.Context, keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error {
	for row := range int(keys.NumRows()) {
		if found := p.rows[convert.KeyText(keys, p.options.PrimaryKey, row)]; found != nil {
			visit(found)
		}
	}
	return nil
}

func (p *pipeline) Scan(_ context.Context, _ []string, visit func(arrow.RecordBatch)) error {
	for _, row := range p.rows {
		visit(row)
	}
	return nil
}

func (p *pipeline) StoredBefore(context.Context, []convert.Record, *convert.Batch, func(int32) bool) (map[int32]bool, error) {
	return map[int32]bool{}, nil
}

func (p *pipeline) Rejected(_ context.Context, visit func(*convert.Record, Run) error) error {
	for i := range p.rejected {
		if err := visit(&p.rejected[i], CurrentRun); err != nil {
			return err
		}
	}
	return nil
}

func (p *pipeline) Records(_ context.Context, partition int32, from, to int64, visit func([]convert.Record) (bool, error)) error {
	_, err := visit(slices.DeleteFunc(slices.Clone(p.topic), func(r convert.Record) bool {
		return r.Partition != partition || r.Offset < from || r.Offset >= to
	}))
	return err
}

func (p *pipeline) OffsetForTimestamp(context.Context, int32, int64) (int64, error) { return 0, nil }

func (p *pipeline) NextOffset(int32) int64 { return int64(len(p.topic)) }

func (p *pipeline) KeyValues(ctx context.Context, record convert.Record) ([]byte, error) {
	return p.converter.KeyValues(ctx, record)
}

// event returns a record whose time and log position are at.
func event(op string, id int, v string, at int64) convert.Record {
	member := "after"
	if op == "d" {
		member = "before"
	}
	value := fmt.Appendf(nil, `{"op":%q,%q:{"id":%d,"v":%q},"source":{"ts_ms":%d,"lsn":%[5]d,"txId":1}}`, op, member, id, v, at)
	return convert.Record{Timestamp: at, Key: fmt.Appendf(nil, `{"id":%d}`, id), Value: value}
}

// store ingests records as one batch, and returns the errors of those that were rejected.
func (p *pipeline) store(records ...convert.Record) (failures []error) {
	t := p.t
	for i := range records {
		records[i].Offset = int64(len(p.topic))
		p.topic = append(p.topic, records[i])
	}
	changes, err := p.converter.Decode(t.Context(), records, p.schema)
	require.NoError(t, err)
	changes.Conform(p.schema, p.options.PrimaryKey)
	b, err := p.converter.Assemble(t.Context(), records, changes, p.schema, p.options.PrimaryKey)
	require.NoError(t, err)
	table := Table{Name: "t", Options: p.options, Rows: p}
	keys, err := p.converter.SourceKeys(t.Context(), records, changes, b, p.options.PrimaryKey)
	require.NoError(t, err)
	if keys != nil {
		require.NoError(t, CheckSourceKeys(t.Context(), table, keys, b))
	}
	commit, err := p.checker.Check(t.Context(), table, records, b)
	require.NoError(t, err)
	for row, index := range b.Index {
		key := convert.KeyText(b.Rows, p.options.PrimaryKey, row)
		switch {
		case b.Deletes(b.Rows, row, index):
			delete(p.rows, key)
		case len(b.Lacks(index)) == 0:
			p.rows[key] = b.Rows.NewSlice(int64(row), int64(row)+1)
		}
	}
	for _, f := range b.Failures {
		p.rejected = append(p.rejected, records[f.Index])
		failures = append(failures, f.Err)
	}
	commit()
	p.last = b
	return failures
}

func (p *pipeline) table() (rows []string) {
	for _, key := range slices.Sorted(maps.Keys(p.rows)) {
		rows = append(rows, p.rows[key].Column(0).ValueStr(0)+"="+p.rows[key].Column(1).ValueStr(0))
	}
	return rows
}

func TestAnOlderChangeFromAnotherPartitionIsSkipped(t *testing.T) {
	p := newPipeline(t, protocol.IngestionSpec{})
	p.checker.ComparePartitions()
	newer := event("u", 1, "new", 20)
	newer.Partition = 1
	require.Empty(t, p.store(newer))
	require.Empty(t, p.store(event("u", 1, "old", 10), event("u", 2, "other", 10)))
	require.Equal(t, []string{"1=new", "2=other"}, p.table())
	require.EqualValues(t, 1, p.last.Skipped)
}

func TestAPlaceholderNeedsACurrentRow(t *testing.T) {
	p := newPipeline(t, protocol.IngestionSpec{})
	require.Empty(t, p.store(event("c", 1, "large", 1), event("u", 1, placeholder, 2)))

	failures := p.store(event("u", 2, placeholder, 3))
	require.Len(t, failures, 1)
	require.ErrorContains(t, failures[0], "the table has no such value")

	require.Len(t, p.store(event("unknown", 1, "lost", 4)), 1)
	p.checker = NewChecker(p.checker.spec, p, false) // which finds the rejection in the errors table
	failures = p.store(event("u", 1, placeholder, 5))
	require.Len(t, failures, 1)
	require.ErrorContains(t, failures[0], "offset 3 was not stored")

	require.Empty(t, p.store(event("u", 1, "again", 6), event("u", 1, placeholder, 7)))
	require.Equal(t, []string{"1=again"}, p.table())
}

func TestTheDeleteOfASharedKeyLeavesTheRowThatArrived(t *testing.T) {
	arrival := event("c", 2, "first", 3)
	arrival.Headers = []batch.RecordHeader{{Key: "__debezium.oldkey"}}
	begin := func() *pipeline { // SET id = id + 1
		p := newPipeline(t, protocol.IngestionSpec{})
		require.Empty(t, p.store(event("r", 1, "first", 1), event("r", 2, "second", 1)))
		require.Empty(t, p.store(event("d", 1, "first", 2), arrival))
		return p
	}
	p := begin()
	require.Empty(t, p.store(event("d", 2, "second", 4)))
	require.Equal(t, []string{"2=first"}, p.table())

	// A later run cannot tell which of the two rows leaves.
	p = begin()
	transaction, sharesKeys := p.checker.SharesKeysIn(0)
	require.True(t, sharesKeys)
	p.checker = NewChecker(p.checker.spec, p, false)
	p.checker.Resume(0, map[int32]string{0: transaction})
	failures := p.store(event("d", 2, "second", 4))
	require.Len(t, failures, 1)
	require.Equal(t, reason.SharedKey, reason.CodeOf(failures[0]))
	require.Equal(t, []string{"2=first"}, p.table())
}

func TestARepeatedDeleteIsSkippedUnderVersionedDeletes(t *testing.T) {
	p := newPipeline(t, protocol.IngestionSpec{Options: protocol.Options{VersionedDeletes: true, VersionColumn: "v"}})
	require.Empty(t, p.store(event("r", 1, "a", 1), event("d", 1, "a", 2), event("u", 1, "b", 3)))
	require.True(t, p.last.Events[2].FollowsDelete)
	require.Empty(t, p.store(event("d", 1, "a", 2)))
	require.Equal(t, []string{"1=b"}, p.table())
}

func TestADeleteWithoutARowIsCounted(t *testing.T) {
	p := newPipeline(t, protocol.IngestionSpec{})
	require.Empty(t, p.store(event("r", 1, "a", 1), event("d", 1, "a", 2), event("d", 2, "b", 3)))
	require.EqualValues(t, 1, p.last.Unmatched)
}

func TestAnotherPrimaryKeyNeitherMergesRowsNorLeavesOne(t *testing.T) {
	p := newPipeline(t, protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"v"}}})
	require.Empty(t, p.store(event("r", 1, "a", 1)))
	failures := p.store(event("r", 2, "a", 2), event("u", 1, "b", 3))
	require.Len(t, failures, 2)
	require.ErrorContains(t, failures[0], "two rows would be merged")
	require.ErrorContains(t, failures[1], "the row with the old key would stay")
	require.Equal(t, []string{"1=a"}, p.table())
}

func TestATruncationCoversItsCopiesAndEarlierOnes(t *testing.T) {
	at := Truncation{Partition: 1, Offset: 5, Order: convert.Order{TimeMs: 10, Position: 10}}
	require.True(t, at.Covers(&convert.Record{Partition: 1, Offset: 5}, convert.Order{}))
	require.False(t, at.Covers(&convert.Record{Partition: 1, Offset: 6}, convert.Order{}))
	require.True(t, at.Covers(&convert.Record{Offset: 9}, at.Order))
	require.False(t, at.Covers(&convert.Record{}, convert.Order{TimeMs: 11}))
	require.NoError(t, at.CheckOrdered(false))
	require.ErrorContains(t, at.CheckOrdered(true), "versioned deletes")
	require.ErrorContains(t, Truncation{}.CheckOrdered(false), "no time or log position")
}

func TestOnlyAnOlderChangeInAnotherPartitionIsOutdated(t *testing.T) {
	last := lastChange{partition: 1, order: convert.Order{TimeMs: 20, Position: 200}, timeMs: 50}
	for name, c := range map[string]struct {
		next lastChange
		want bool
	}{
		"older":                      {lastChange{order: convert.Order{TimeMs: 10, Position: 100}, timeMs: 60}, true},
		"older within a millisecond": {lastChange{order: convert.Order{TimeMs: 20, Position: 100}}, true},
		"newer":                      {lastChange{order: convert.Order{TimeMs: 30, Position: 300}, timeMs: 40}, false},
		"sent again":                 {lastChange{partition: 1, order: convert.Order{TimeMs: 10, Position: 100}}, false},
		"after a snapshot's row":     {lastChange{order: convert.Order{TimeMs: 10, Position: 300}}, false},
		"after a restore":            {lastChange{order: convert.Order{TimeMs: 30, Position: 1}}, false},
		"flattened and older":        {lastChange{timeMs: 49}, true},
		"flattened and as old":       {lastChange{timeMs: 50}, false},
	} {
		require.Equal(t, c.want, last.outdates(c.next), name)
	}
}
