package tableservice

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// scanColumns is what a scan reads, tests and sends of each row.
type scanColumns struct {
	// schema is that of the stream: the columns of sent, and the change type if the ticket asks for it.
	schema *arrow.Schema
	// selected has the columns that are read: first those of sent, then those of tested that it lacks.
	selected, sent, tested arrowcast.Version
	filter                 *filter.Predicate // nil for none
	// placeColumns names the partition and the offset of a topic's records.
	placeColumns []string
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
func (s *Service) selectColumns(ctx context.Context, t protocol.Scan, table *tablecatalog.Table) (*scanColumns, error) {
	version, err := s.scannedVersion(ctx, t, table)
	if err != nil {
		return nil, err
	}
	c := &scanColumns{projections: map[int16]projection{}}
	if c.sent, c.schema, err = checkScan(t, version, table != nil && table.Keyed()); err != nil {
		return nil, err
	}
	if c.filter, err = s.compileFilter(t.Selection, version.Schema); err != nil {
		return nil, err
	}
	if table == nil {
		c.placeColumns = arrowcast.Names(version.Schema)[version.Schema.NumFields()-2:]
	}
	c.tested = withFilterColumns(version, version.At(nil), c.filter)
	c.selected = withFilterColumns(version, c.sent, c.filter)
	c.mustDecode = t.Changes || t.Count || c.filter != nil
	return c, nil
}

func (s *Service) scannedVersion(ctx context.Context, t protocol.Scan, table *tablecatalog.Table) (arrowcast.Version, error) {
	if table != nil {
		return s.version(ctx, table, t.SchemaID)
	}
	_, columns, err := s.o.Topics.Describe(ctx, t.Bucket.Topic)
	if err != nil {
		return arrowcast.Version{}, err
	}
	return arrowcast.Positional(columns), nil
}

// version returns a version of a table's schema, by default the newest.
func (s *Service) version(ctx context.Context, t *tablecatalog.Table, id *int16) (_ arrowcast.Version, err error) {
	if valueOr(id, 0) > t.Newest().ID {
		s.catchUp(ctx)
		if t, err = s.o.Catalog.ByID(t.ID); err != nil {
			return arrowcast.Version{}, err
		}
	}
	return t.Version(valueOr(id, t.Newest().ID))
}

// checkScan returns the selected columns and the schema of the stream.
func checkScan(t protocol.Scan, version arrowcast.Version, keyed bool) (arrowcast.Version, *arrow.Schema, error) {
	selected, err := version.Select(t.Columns)
	if t.Count && len(t.Columns) == 0 {
		selected = version.At(nil)
	}
	switch {
	case err != nil:
	case t.Count && t.Op != protocol.OpScan:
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
	case t.Deleted && (!t.Snapshot || t.Op != protocol.OpScan || t.Count || t.Changes):
		err = invalid("deleted is for a scan with snapshot, and without count or changes")
	case len(t.At) > 0 && (len(t.At) > 1 || bucketID(t.At[0].Bucket) != bucketID(t.Bucket) || t.At[0].Offset < 0):
		err = invalid("in a ticket, at has one offset, of the ticket's bucket")
	case len(t.At) > 0 && (!t.Snapshot || t.Op != protocol.OpScan || t.Deleted):
		err = invalid("in a ticket, at is for a scan with snapshot; a log ends at to")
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
