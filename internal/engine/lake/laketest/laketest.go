// Package laketest reads an Iceberg table as an engine does, for tests. It shares no code with the packages that write one.
package laketest

import (
	"bytes"
	"context"
	"encoding/json"
	"path"
	"strconv"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
)

// Table is a metadata file.
type Table struct {
	Location  string            `json:"location"`
	Schemas   []*iceberg.Schema `json:"schemas"`
	Snapshots []Snapshot        `json:"snapshots"` // oldest first
	// SortOrderID names the default one of SortOrders.
	SortOrders  []SortOrder `json:"sort-orders"`
	SortOrderID int         `json:"default-sort-order-id"`

	t      testing.TB
	store  objstore.Store
	folder string
}

// Snapshot is a snapshot of a [Table].
type Snapshot struct {
	ID           int64             `json:"snapshot-id"`
	ParentID     int64             `json:"parent-snapshot-id"` // 0 for none
	SchemaID     int               `json:"schema-id"`
	TimestampMs  int64             `json:"timestamp-ms"`
	ManifestList string            `json:"manifest-list"`
	Summary      map[string]string `json:"summary"`
}

// Open reads the metadata file with an object key.
func Open(t testing.TB, store objstore.Store, key string) *Table {
	t.Helper()
	table := &Table{t: t, store: store, folder: path.Dir(path.Dir(key))}
	text, err := store.Get(context.Background(), key)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, table))
	return table
}

// Current returns the newest snapshot.
func (t *Table) Current() Snapshot { return t.Snapshots[len(t.Snapshots)-1] }

// Offsets returns the offsets in a snapshot's summary, by PARTITION/BUCKET.
func (t *Table) Offsets(s Snapshot) (offsets map[string]int64) {
	require.NoError(t.t, json.Unmarshal([]byte(s.Summary["tidemark.offsets"]), &offsets))
	return offsets
}

func (t *Table) get(url string) *bytes.Reader {
	require.Equal(t.t, t.Location+"/", url[:min(len(url), len(t.Location)+1)])
	data, err := t.store.Get(context.Background(), t.folder+url[len(t.Location):])
	require.NoError(t.t, err)
	return bytes.NewReader(data)
}

// Files returns the data and delete files of a snapshot.
func (t *Table) Files(s Snapshot) (entries []iceberg.ManifestEntry) {
	manifests, err := iceberg.ReadManifestList(t.get(s.ManifestList))
	require.NoError(t.t, err)
	for _, m := range manifests {
		for _, summary := range m.Partitions() { // without bounds, engines take every value to be null
			require.True(t.t, summary.ContainsNull || (summary.LowerBound != nil && summary.UpperBound != nil))
		}
		entries = append(entries, t.manifest(m)...)
	}
	return entries
}

// decoded has the entries of manifests by URL. Parsing the Avro schema of each takes milliseconds.
var decoded sync.Map

func (t *Table) manifest(m iceberg.ManifestFile) []iceberg.ManifestEntry {
	data := t.get(m.FilePath()) // it must still be there
	if entries, ok := decoded.Load(m.FilePath()); ok {
		return entries.([]iceberg.ManifestEntry)
	}
	entries, err := iceberg.ReadManifest(m, data, true)
	require.NoError(t.t, err)
	decoded.Store(m.FilePath(), entries)
	return entries
}

// Lines returns each row of a snapshot as a JSON array of the columns of the snapshot's schema, in no particular order.
func (t *Table) Lines(s Snapshot) (lines []string) {
	type row struct {
		file     string
		position int64
	}
	files, deletedAt := t.Files(s), map[row]int64{} // the sequence number of the delete
	for _, e := range files {
		if e.DataFile().ContentType() != iceberg.EntryContentData {
			require.Equal(t.t, iceberg.EntryContentPosDeletes, e.DataFile().ContentType())
			columns := t.columns(e.DataFile())
			paths, positions := columns[2147483546].(*array.String), columns[2147483545].(*array.Int64)
			for i, position := range positions.Int64Values() {
				deletedAt[row{paths.Value(i), position}] = e.SequenceNum()
			}
		}
	}
	for _, e := range files {
		if e.DataFile().ContentType() != iceberg.EntryContentData {
			continue
		}
		columns, fields := t.columns(e.DataFile()), t.schema(s).Fields()
		for position := range e.DataFile().Count() {
			if deletedAt[row{e.DataFile().FilePath(), position}] < e.SequenceNum() {
				lines = append(lines, t.line(columns, fields, int(position)))
			}
		}
	}
	return lines
}

func (t *Table) schema(s Snapshot) *iceberg.Schema {
	for _, schema := range t.Schemas {
		if schema.ID == s.SchemaID {
			return schema
		}
	}
	t.t.Fatalf("there is no schema %d", s.SchemaID)
	return nil
}

func (t *Table) line(columns map[int]arrow.Array, fields []iceberg.NestedField, position int) string {
	values := make([]any, len(fields))
	for i, f := range fields {
		if column := columns[f.ID]; column != nil {
			values[i] = column.GetOneForMarshal(position)
		}
	}
	text, err := json.Marshal(values)
	require.NoError(t.t, err)
	return string(text)
}

// columns reads a Parquet file by field ids.
func (t *Table) columns(f iceberg.DataFile) map[int]arrow.Array {
	data := t.get(f.FilePath())
	require.Equal(t.t, f.FileSizeBytes(), data.Size())
	table, err := pqarrow.ReadTable(context.Background(), data, nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
	require.NoError(t.t, err)
	require.Equal(t.t, f.Count(), table.NumRows())
	columns := map[int]arrow.Array{}
	for i, field := range table.Schema().Fields() {
		text, _ := field.Metadata.GetValue("PARQUET:field_id")
		id, err := strconv.Atoi(text)
		require.NoError(t.t, err)
		columns[id], err = array.Concatenate(table.Column(i).Data().Chunks(), memory.DefaultAllocator)
		require.NoError(t.t, err)
	}
	return columns
}
