package tableservice

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// scanColumns is what a scan reads, tests and sends of each row.
type scanColumns struct {
	// schema is the Arrow schema of the stream: the columns of sent, and the change type if the ticket asks for it.
	schema *arrow.Schema
	// selected has the columns that are read: first those of sent, then those of tested that it lacks.
	selected, sent, tested arrowcast.Version
	filter                 *filter.Predicate // nil for none
	compiled               *compiledFilter   // which has filter
	// placeColumns names the partition and the offset of a topic's records.
	placeColumns []string
	// restChanges, unless nil, are applied to the column of sent at restAt.
	restChanges RestChanges
	restAt      int
	// mustDecode means that the ticket needs the values, so that no batch can be sent as it is stored.
	mustDecode  bool
	projections map[int16]projection // by schema version
}

// projection picks the selected columns out of the batches of one schema version.
type projection struct {
	stored    *arrow.Schema
	positions []int
	result    arrowcast.Version
	// exact means that the result has the stream's types, so that its buffers are sent as stored.
	exact bool
}

// selectColumns checks a ticket against the schema of its table, which is nil for a topic.
func (s *Scans) selectColumns(ctx context.Context, t flightrpc.Scan, table *tablecatalog.Table) (*scanColumns, error) {
	version, err := s.scannedVersion(ctx, t, table)
	if err != nil {
		return nil, err
	}
	c := &scanColumns{projections: map[int16]projection{}}
	if c.sent, c.schema, err = checkScan(t, version, table != nil && table.Keyed()); err != nil {
		return nil, err
	}
	if c.compiled, _, err = s.filters.compile(ctx, t.Selection, version.Schema); err != nil {
		return nil, err
	}
	c.filter = c.compiled.predicateOrNil()
	if table == nil {
		c.placeColumns = arrowcast.Names(version.Schema)[version.Schema.NumFields()-2:]
	}
	c.tested = withFilterColumns(version, version.At(nil), c.filter)
	c.selected = withFilterColumns(version, c.sent, c.filter)
	c.mustDecode = t.Changes || t.Count || c.filter != nil
	if t.WithDropped {
		return c, onCluster(ctx, "")
	}
	checked := c.selected
	if at := c.sent.Schema.FieldIndices(decode.RestColumn); len(at) > 0 && !c.tested.Schema.HasField(decode.RestColumn) {
		c.restAt, c.restChanges = at[0], s.access.droppedFromRest(table)
	}
	if c.restChanges != nil {
		c.mustDecode = true
		checked = checked.Keeping(func(f arrowcast.Field) bool { return f.Path[0] != decode.RestColumn })
	}
	return c, s.access.checkRemaining(table, checked)
}

func (s *Scans) scannedVersion(ctx context.Context, t flightrpc.Scan, table *tablecatalog.Table) (arrowcast.Version, error) {
	if table != nil {
		return s.access.version(ctx, table, t.SchemaID)
	}
	_, columns, err := s.topics.Describe(ctx, t.Bucket.Topic)
	if err != nil {
		return arrowcast.Version{}, err
	}
	return arrowcast.Positional(columns), nil
}

// checkScan returns the selected columns and the schema of the stream.
func checkScan(t flightrpc.Scan, version arrowcast.Version, keyed bool) (arrowcast.Version, *arrow.Schema, error) {
	selected, err := version.Select(t.Columns)
	if t.Count && len(t.Columns) == 0 {
		selected = version.At(nil)
	}
	switch {
	case err != nil:
	case t.Count && t.Op != flightrpc.OpScan:
		err = invalid("only a scan can count")
	case t.Offset != nil && t.Timestamp != nil, t.To != nil && t.ToTimestamp != nil:
		err = invalid("each end of a range is an offset or a timestamp, not both")
	case valueOr(t.To, math.MaxInt64) < valueOr(t.Offset, 0):
		err = invalid("the range ends before it starts")
	case valueOr(t.Limit, 0) < 0 || t.MaxBytes < -1 || t.MaxWaitMs < 0 || t.MinBytes < 0:
		err = invalid("limit, max_bytes, max_wait_ms and min_bytes cannot be negative")
	case !keyed && (t.Snapshot || t.Changes):
		err = invalid("only a primary-key table has current rows and changes")
	case t.Snapshot && (t.HasRange() || t.MaxBytes > 0):
		err = invalid("the current rows of a primary-key table have no offsets, times or max_bytes: read its changes")
	case t.Deleted && (!t.Snapshot || t.Op != flightrpc.OpScan || t.Count || t.Changes):
		err = invalid("deleted is for a scan with snapshot, and without count or changes")
	case t.MarkWriteTimes && (!keyed || t.Filter != "" || t.Deleted || len(t.At) > 0 || t.Planned != nil || (t.Merge && !t.Snapshot)):
		err = invalid("mark_write_times is for all current rows of a primary-key bucket, or for all its changes without merge")
	case t.KeyOrder != "" && t.KeyOrder != flightrpc.Ascending && t.KeyOrder != flightrpc.Descending:
		err = invalid("key_order is %q or %q", flightrpc.Ascending, flightrpc.Descending)
	case t.KeyOrder != "" && (!t.Snapshot || t.Op != flightrpc.OpScan || t.Limit == nil || t.Count):
		err = invalid("key_order is for a scan with snapshot and limit, and without count")
	case len(t.At) > 0 && (len(t.At) > 1 || bucketID(t.At[0].Bucket) != bucketID(t.Bucket) || t.At[0].Offset < 0):
		err = invalid("in a ticket, at has one offset, of the ticket's bucket")
	case len(t.At) > 0 && (!t.Snapshot || t.Op != flightrpc.OpScan || t.Deleted):
		err = invalid("in a ticket, at is for a scan with snapshot; a log ends at to")
	case t.AtCommit != nil:
		err = invalid("at_commit is for GetFlightInfo and count_rows, and not for a ticket")
	case t.Changes:
		return selected, withChangeColumn(selected.Schema), nil
	}
	return selected, selected.Schema, err
}

func withChangeColumn(schema *arrow.Schema) *arrow.Schema {
	return arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: protocol.ChangeColumn, Type: arrow.BinaryTypes.String}), nil)
}

func (c *scanColumns) projection(table *tablecatalog.Table, schemaID int16) (projection, error) {
	if p, ok := c.projections[schemaID]; ok {
		return p, nil
	}
	stored, err := table.Version(schemaID)
	if err != nil {
		return projection{}, err
	}
	p := projection{stored: stored.Schema, positions: stored.Shared(c.selected)}
	p.result = stored.At(p.positions)
	p.exact = !c.mustDecode && p.result.Identical(c.selected)
	c.projections[schemaID] = p
	return p, nil
}

// withFilterColumns returns the selected columns, followed by the others that a filter reads.
func withFilterColumns(version, selected arrowcast.Version, predicate *filter.Predicate) arrowcast.Version {
	positions := version.Positions(selected)
	for _, name := range predicate.Columns() {
		if at := version.Schema.FieldIndices(name); len(at) > 0 && !slices.Contains(positions, at[0]) {
			positions = append(positions, at[0])
		}
	}
	if len(positions) == len(selected.Fields) {
		return selected
	}
	return version.At(positions)
}

// rowsBeforeLimit returns how many of a topic's rows precede the first match beyond the limit, or -1 if there is none.
func (sc *scanner) rowsBeforeLimit(ctx context.Context, rows arrow.RecordBatch) (int64, error) {
	left := sc.sender.rowsLeft
	if sc.columns.filter == nil || sc.table != nil || rows.NumRows() <= left {
		return -1, nil
	}
	matches, err := sc.columns.filter.Select(ctx, rows)
	if err != nil || int64(len(matches)) <= left {
		return -1, err
	}
	return int64(matches[left]), nil
}

// noneMatch tries a compressed batch on the filter's columns alone, if that may spare the decompression of many others.
// After an error it reports false, since the full decoding meets the error again.
func (c *scanColumns) noneMatch(ctx context.Context, m arrowbatch.Message, p projection) bool {
	names := c.filter.Columns()
	if len(names) == 0 || m.Codec == arrowbatch.None || len(p.positions) < 4*len(names) {
		return false
	}
	if len(c.tested.Fields) < len(names) { // it tests the change type, which is no stored column
		return false
	}
	positions := p.result.Shared(c.tested)
	stored := p.result.At(positions)
	m, err := m.Project(p.result.Schema, positions)
	if err != nil {
		return false
	}
	rows, err := m.View(stored.Schema)
	if err != nil {
		return false
	}
	if rows, err = arrowcast.ByID(stored, c.tested).Convert(rows); err != nil {
		return false
	}
	matches, err := c.filter.Select(ctx, rows)
	return err == nil && len(matches) == 0
}
