package objecttopic

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// changelogSchema is one version of a primary-key table.
type changelogSchema struct {
	table  string // "database.table"
	schema *arrow.Schema
	key    []int // positions of the primary key's columns
	// shown leaves out what the table has lost since. It is nil if that is nothing.
	shown *arrowcast.Converter
	// newestID is the version of the table by which shown was made.
	newestID int16
}

func describeChangelog(tables *tablecatalog.Catalog, id meta.TableID, schemaID int16) (*changelogSchema, error) {
	t, err := tables.ByID(id)
	if err != nil {
		return nil, err
	}
	version, err := t.Version(schemaID)
	if err != nil {
		return nil, err
	}
	s := newChangelogSchema(t, version)
	if t.Newest().Fills(version) { // a consumer would take a missing column for null
		s.shown = arrowcast.ByID(version, t.Newest())
	} else {
		s.show(version, version.Within(t.Newest()))
	}
	return s, nil
}

// describeReplaced returns the newest version of a table that rebuilds have replaced, as the topic of the present table shows it.
func describeReplaced(old, present *tablecatalog.Table) *changelogSchema {
	s := newChangelogSchema(old, old.Newest())
	s.table = present.Name
	s.show(old.Newest(), old.Remaining(present))
	return s
}

func newChangelogSchema(t *tablecatalog.Table, version arrowcast.Version) *changelogSchema {
	s := &changelogSchema{table: t.Name, schema: version.Schema, newestID: t.Newest().ID}
	for _, name := range t.Options.PrimaryKey { // key columns are never renamed
		s.key = append(s.key, s.schema.FieldIndices(name)...)
	}
	return s
}

func (s *changelogSchema) show(stored, shown arrowcast.Version) {
	if !shown.Has(stored) {
		s.shown = arrowcast.ByID(stored, shown)
	}
}

// changelogFormat shows the changes of a primary-key table as Debezium change events. The two rows of an update become
// one record at the offset of the second.
type changelogFormat struct {
	describe func(schemaID int16) (*changelogSchema, error)
	// newestID returns the table's present version.
	newestID func() int16
	versions sync.Map // int16 to *changelogSchema
	// stagedMs is copied from the table's lifecycle. No record is older.
	stagedMs int64
}

func (f *changelogFormat) ceiling(b arrowbatch.Batch) (int64, error) {
	return max(b.Header().Timestamp, f.stagedMs), nil
}

func (f *changelogFormat) version(id int16) (*changelogSchema, error) {
	if known, ok := f.versions.Load(id); ok && known.(*changelogSchema).newestID == f.newestID() {
		return known.(*changelogSchema), nil
	}
	s, err := f.describe(id)
	if err == nil {
		f.versions.Store(id, s)
	}
	return s, err
}

func (f *changelogFormat) build(builder *batch.Builder, b arrowbatch.Batch) error {
	h := b.Header()
	s, err := f.version(h.SchemaID)
	if err != nil {
		return err
	}
	rows, err := b.Decode(s.schema)
	if err != nil {
		return err
	}
	builder.Reset(batch.BuilderOptions{BaseOffset: h.BaseOffset, LeaderEpoch: h.LeaderEpoch})
	return s.addEvents(builder, rows, b.Changes(), h.BaseOffset, max(h.Timestamp, f.stagedMs))
}

// addEvents adds the changes of one commit, which begin at an offset.
func (s *changelogSchema) addEvents(builder *batch.Builder, rows arrow.RecordBatch, changes []byte, offset, commitMs int64) error {
	values := rows
	if s.shown != nil {
		var err error
		if values, err = s.shown.Convert(rows); err != nil {
			return err
		}
	}
	appendRow := func(dst []byte, row int) []byte {
		if row < 0 {
			return append(dst, "null"...)
		}
		return arrowtext.AppendJSONRow(dst, values, row)
	}
	var key, value []byte
	source := s.source(commitMs)
	for row, change := range changes {
		before, after, op := -1, row, byte('c')
		switch change {
		case arrowbatch.UpdateBefore:
			if row+1 == len(changes) || changes[row+1] != arrowbatch.UpdateAfter {
				return fmt.Errorf("the update in row %d has no new value", row)
			}
			continue
		case arrowbatch.UpdateAfter:
			op = 'u'
			if row > 0 && changes[row-1] == arrowbatch.UpdateBefore {
				before = row - 1
			}
		case arrowbatch.Delete:
			before, after, op = row, -1, 'd'
		}
		key = s.appendKey(key[:0], rows, row)
		value = appendRow(append(value[:0], `{"before":`...), before)
		value = appendRow(append(value, `,"after":`...), after)
		value = append(append(append(value, `,"op":"`...), op, '"'), source...)
		builder.AddAt(offset+int64(row), commitMs, key, value)
	}
	return nil
}

// source is the end of every event of one commit.
func (s *changelogSchema) source(commitMs int64) []byte {
	database, table, _ := strings.Cut(s.table, ".")
	ts := strconv.FormatInt(commitMs, 10)
	b := arrowtext.AppendJSONString([]byte(`,"ts_ms":`+ts+`,"source":{"connector":"tidemark","db":`), database)
	b = arrowtext.AppendJSONString(append(b, `,"table":`...), table)
	return append(b, `,"ts_ms":`+ts+`}}`...)
}

func (s *changelogSchema) appendKey(dst []byte, rows arrow.RecordBatch, row int) []byte {
	separator := byte('{')
	for _, column := range s.key {
		dst = arrowtext.AppendJSONString(append(dst, separator), rows.ColumnName(column))
		dst, separator = arrowtext.AppendJSON(append(dst, ':'), rows.Column(column), row), ','
	}
	return append(dst, '}')
}
