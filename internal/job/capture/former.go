package capture

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A copy of the source lacks the rows that the source has deleted. So the last step of a rebuild stores and deletes those of the former
// table: soft deletes then keep them, and the changelog tells its consumers of the deletes that happened during the copy.

// conversion turns rows of the former table into rows of the staged one.
type conversion struct {
	former *tablecatalog.Table
	to     *layout
	// inputs has one for each field of to.
	inputs []input
	// readAsUTC names the columns that have gained or lost their time zone by a rewrite. Only its author knows which zone that used.
	readAsUTC []string
	// hasKeptDeleted is set once a soft delete has kept a converted row.
	hasKeptDeleted bool
	// isRefill means that the rows are stored to stay.
	isRefill bool
}

type input struct {
	// at is the position of the former column. If it is -1, every row has constant, which is nil for null.
	at       int
	constant []byte
	isSame   bool
	// from is valid if hasText is set.
	from    pgvalue.Type
	hasText bool
}

// newConversion takes the result of [columnRenames]. Without a rewrite, PostgreSQL itself has taken timestamps to be in UTC.
func newConversion(former *tablecatalog.Table, renames map[string]string, to *layout, mayBeRewritten bool) *conversion {
	c := &conversion{former: former, to: to, inputs: slices.Repeat([]input{{at: -1}}, len(to.columns))}
	for at, f := range former.Newest().Schema.Fields() {
		name, isFollowed := renames[f.Name]
		if !isFollowed {
			name = f.Name
		}
		for _, field := range to.schema.FieldIndices(name) {
			in := input{at: at, isSame: arrow.TypeEqual(f.Type, to.schema.Field(field).Type)}
			in.from, in.hasText = pgvalue.OfArrow(f.Type)
			if !in.isSame && isTimestamp(in.from) && isTimestamp(to.columns[field].Type) {
				in.isSame = true
				if mayBeRewritten {
					c.readAsUTC = append(c.readAsUTC, name)
				}
			}
			c.inputs[field] = in
		}
	}
	return c
}

func isTimestamp(t pgvalue.Type) bool {
	return t == pgvalue.Type{Kind: pgvalue.Timestamp} || t == pgvalue.Type{Kind: pgvalue.TimestampTZ}
}

func (t *table) noteReadAsUTC(columns []string) {
	for _, name := range columns {
		if !slices.Contains(t.ReadAsUTC, name) {
			t.ReadAsUTC = append(t.ReadAsUTC, name)
			t.isDirty = true
		}
	}
}

// converted is a row of the staged table, in which the values that do not fit are null.
type converted struct {
	row       []byte
	hasKey    bool
	isDeleted bool
	// misfit names a column whose value does not fit, or is "".
	misfit string
}

// convert gives a value another type as PostgreSQL's text for it would be read, or else by [retype].
func (c *conversion) convert(former []byte) converted {
	values := splitCells(former, c.former.Newest().Schema.NumFields())
	result := converted{hasKey: true}
	for field, in := range c.inputs {
		value := in.constant
		if in.at >= 0 {
			value = values[in.at]
		}
		fits := value == nil || in.isSame
		if fits {
			result.row = rowcodec.AppendCell(result.row, value)
		} else if in.hasText {
			var err error
			result.row, err = c.to.columns[field].Type.AppendCell(result.row, append([]byte{}, in.from.KeyText(value)...))
			fits = err == nil
		}
		if !fits {
			var retyped []byte
			retyped, fits = retype(value, c.former.Newest().Schema.Field(in.at).Type, c.to.schema.Field(field).Type)
			result.row = rowcodec.AppendCell(result.row, retyped)
		}
		lacksKey := slices.Contains(c.to.key, field) && (value == nil || !fits)
		if !fits || lacksKey {
			result.misfit = c.to.columns[field].Name
		}
		result.hasKey = result.hasKey && !lacksKey
		result.isDeleted = result.isDeleted || (field == c.to.deletedAt && value != nil)
	}
	return result
}

var endsWithOffset = regexp.MustCompile(`:[\d.]+ ?(Z|[+-]\d\d(:?\d\d)?)$`)

// retype converts text if that loses nothing, such as an ISO time to a timestamp. Otherwise it returns nil. Casts of other types can
// depend on the source's settings, such as its time zone.
func retype(value []byte, from, to arrow.DataType) (retyped []byte, fits bool) {
	if from.ID() != arrow.STRING {
		return nil, false
	}
	timestamp, isTime := to.(*arrow.TimestampType)
	if isTime && timestamp.TimeZone != "" && !endsWithOffset.Match(value) {
		return nil, false
	}
	schemaOf := func(t arrow.DataType) *arrow.Schema {
		return arrow.NewSchema([]arrow.Field{{Name: "value", Type: t, Nullable: true}}, nil)
	}
	converter, err := arrowcast.Retype(schemaOf(from), schemaOf(to))
	if err != nil {
		return nil, false
	}
	rows, err := converter.Convert(rowcodec.Decode(schemaOf(from), [][]byte{rowcodec.AppendCell(nil, value)}))
	if err != nil {
		return nil, false
	}
	defer rows.Release()
	retyped = slices.Clone(rowcodec.Values(rows.Column(0))(0))
	return retyped, retyped != nil
}

// refuse names a deleted row by its former key.
func (c *conversion) refuse(former []byte, column string) error {
	rows := rowcodec.Decode(c.former.Newest().Schema, [][]byte{former})
	var key []string
	for _, name := range c.former.Options.PrimaryKey {
		key = append(key, fmt.Sprintf("%s=%.100q", name, rows.Column(rows.Schema().FieldIndices(name)[0]).ValueStr(0)))
	}
	refused := refusal{error: fmt.Errorf("the deleted row %s has no value that the column %s now takes; store the column as text with --text, "+
		"or remove the deleted rows with 'tidemark delete'", strings.Join(key, ", "), column)}
	in := c.inputs[c.to.schema.FieldIndices(column)[0]]
	if in.from.Kind != pgvalue.Decimal {
		return refused
	}
	if value := splitCells(former, int(rows.NumCols()))[in.at]; value != nil {
		refused.number = &misfit{column: column, text: []byte(in.from.KeyText(value))}
	}
	return refused
}

// nextFormerRows returns up to n further rows of the table that a rebuild replaces, and none at the end or without a rebuild.
func (pl *planner) nextFormerRows(ctx context.Context, t *table, n int) ([]string, error) {
	work := t.Repair
	if t.Former == nil || work.Kind != copying {
		return nil, nil
	}
	if work.conversion == nil || work.conversion.to != t.target.layout {
		former, err := pl.o.Catalog.ByID(t.Former.TableID)
		if err != nil {
			return nil, fmt.Errorf("reading the rows of table %q: %w", t.Name, err)
		}
		if work.conversion != nil { // the scan goes on with its schema
			former = work.conversion.former
		}
		work.conversion = t.conversionOf(former)
	}
	if work.formerRows == nil {
		former := work.conversion.former
		if work.isRefilling() {
			work.Rows = 0
		}
		work.formerRows = pl.startSweep(ctx, former.Buckets, func(ctx context.Context, bucket int32, visit func([]string) error) error {
			return scanRows(ctx, pl.o.Tables, former, bucket, flightrpc.Scan{}, visit)
		})
	}
	rows, err := work.formerRows.peekBatch(n)
	if err != nil {
		return nil, fmt.Errorf("reading the rows of table %q: %w", t.Name, err)
	}
	return rows, nil
}

func (t *table) conversionOf(former *tablecatalog.Table) *conversion {
	var renames map[string]string
	mayBeRewritten := true
	if before := t.Former.Shape; before != nil && !t.Former.IsAltered && before.Source.OID == t.Shape.Source.OID {
		renames = columnRenames(before, t.Shape)
		mayBeRewritten = isRewritten(before.Source, t.Shape.Source)
	}
	c := newConversion(former, renames, t.target.layout, mayBeRewritten)
	if !t.Repair.isRefilling() {
		return c
	}
	c.isRefill = true
	for field, column := range c.to.columns {
		if text := t.Repair.defaults()[column.Number]; text != nil {
			cell, _ := column.Type.AppendCell(nil, text) // it was checked
			c.inputs[field].constant, _ = rowcodec.NextCell(cell)
			c.inputs[field].isSame = true
		}
	}
	return c
}

// scanRows visits the rows of a bucket as cells, a batch at a time. ticket may have columns and a filter.
func scanRows(ctx context.Context, tables *tableservice.Service, t *tablecatalog.Table, bucket int32, ticket flightrpc.Scan, visit func(rows []string) error) error {
	ticket.Op = flightrpc.OpScan
	ticket.Bucket = protocol.Bucket{Table: uint64(t.ID), Bucket: bucket}
	ticket.Snapshot = t.Keyed()
	ticket.MaxBytes = -1
	ticket.SchemaID = new(t.Newest().ID)
	return rowscan.Bucket(ctx, tables, ticket, nil, func(batch arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		if batch.NumRows() == 0 {
			return true, nil
		}
		rows := make([]string, batch.NumRows())
		eachRow(batch, func(position int, row []byte) { rows[position] = string(row) })
		return true, visit(rows)
	})
}

// storeFormer takes those rows of the former table that the staged one lacks. A refill stores the live ones. Otherwise the staged table
// is complete, so they are stored and deleted. A soft delete must keep all values.
func (t *target) storeFormer(ctx context.Context, c *conversion, formerRows []string, at point) error {
	rows := make([]converted, len(formerRows))
	var keys []string
	for i, former := range formerRows {
		rows[i] = c.convert([]byte(former))
		if rows[i].hasKey {
			keys = append(keys, t.keyOf(rows[i].row))
		}
	}
	isStored := map[string]bool{}
	if err := t.lookUpAll(ctx, keys, func(key string, _ []byte, _ bool) { isStored[key] = true }); err != nil {
		return err
	}
	var changes []change
	add := func(c change) {
		c.position = at.position + int64(len(changes))
		c.sum = at.sum
		changes = append(changes, c)
	}
	for i, r := range rows {
		key := t.keyOf(r.row)
		switch {
		case r.hasKey && isStored[key]:
		case !r.hasKey && !r.isDeleted: // the source may have it under a key that only it knows
		case c.isRefill && r.isDeleted: // a live row may have the same new key
		case c.isRefill:
			add(change{row: r.row})
		case r.misfit != "" && t.deletedAt >= 0:
			return c.refuse([]byte(formerRows[i]), r.misfit)
		case r.isDeleted:
			add(change{row: r.row})
		default:
			add(change{row: r.row})
			deletion := t.deletion(key, at.timeMs)
			deletion.undoes = true
			add(deletion)
		}
	}
	c.hasKeptDeleted = c.hasKeptDeleted || (len(changes) > 0 && t.deletedAt >= 0)
	return t.store(ctx, changes)
}
