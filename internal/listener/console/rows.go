package console

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	pageRows  = 50
	cellBytes = 1000
)

// grid is a page of rows as text, which keeps every digit in JavaScript. In a log, From, Start and End are offsets; among
// current rows and those of a filter, From counts the rows skipped.
type grid struct {
	Columns  []arrowtext.Column `json:"columns"`
	Rows     [][]*string        `json:"rows"`
	From     int64              `json:"from"`
	Start    int64              `json:"start"`
	End      int64              `json:"end"`
	More     bool               `json:"more"`
	Warnings []string           `json:"warnings,omitempty"`
	skip     int64
}

// cellText returns nil for a null, and the beginning of a long value.
func cellText(values arrow.Array, row int) (_ *string, shortened bool) {
	if arrowtext.IsNull(values, row) {
		return nil, false
	}
	text := arrowtext.AppendText(nil, values, row)
	if len(text) > cellBytes {
		return new(strings.ToValidUTF8(string(text[:cellBytes]), "") + "…"), true
	}
	return new(string(text)), false
}

func (g *grid) add(rows arrow.RecordBatch) {
	rows = arrowtext.WithIntervalText(uuidtypes.Rows(uuidtypes.Schema(rows.Schema()), rows))
	first := min(g.skip, rows.NumRows())
	g.skip -= first
	for i := int(first); i < int(rows.NumRows()); i++ {
		g.More = len(g.Rows) == pageRows
		if g.More {
			return
		}
		cells := make([]*string, len(g.Columns))
		for c, column := range g.Columns {
			cells[c], _ = cellText(rows.Column(rows.Schema().FieldIndices(column.Name)[0]), i)
		}
		g.Rows = append(g.Rows, cells)
	}
}

func (r *request) selection() (flightrpc.Selection, error) {
	corrected, err := r.node.Tables.Feeds.CorrectFilter(r.ctx, flightrpc.TableFilter{Named: protocol.Named{Name: r.name}, Filter: r.query.Get("filter")})
	return flightrpc.Selection{Columns: r.query["column"], Changes: r.query.Get("changes") == "true", Filter: corrected.Filter}, err
}

func (r *request) getRows() (any, error) {
	t, err := r.describeTable(r.name)
	from, fromErr := r.number("from", -1, math.MaxInt64/2)
	selection, filterErr := r.selection()
	if err := cmp.Or(err, fromErr, filterErr); err != nil {
		return nil, err
	}
	g := &grid{Rows: [][]*string{}, From: max(from, 0), skip: max(from, 0)}
	ctx, warnings := warning.Collect(r.ctx)
	if err := r.node.Tables.Feeds.CheckRead(ctx, t.Name, selection.Columns, selection.Filter); err != nil {
		return nil, err
	}
	g.Warnings = warnings.Take()
	if r.query.Has("key") {
		return g, r.lookup(func(rows arrow.RecordBatch) error {
			g.Columns = uuidtypes.Columns(rows.Schema())
			g.add(rows)
			return nil
		})
	}
	var only *protocol.Bucket
	if isLog := selection.Changes || len(t.Options.PrimaryKey) == 0; isLog && selection.Filter == "" && len(t.Buckets) > 0 {
		index, err := r.number("bucket", 0, int64(len(t.Buckets)-1))
		if err != nil {
			return nil, err
		}
		state, err := r.node.Tables.Buckets.BucketState(r.ctx, t.Buckets[index].Bucket)
		if err != nil {
			return nil, err
		}
		g.Start, g.End = state.LogStart, state.HighWatermark
		if from < 0 {
			from = g.End - pageRows
		}
		g.From, g.skip = min(max(from, g.Start), g.End), 0
		only, selection.Offset, selection.To = &t.Buckets[index].Bucket, &g.From, &g.End
	}
	selection.Limit = new(g.skip + pageRows + 1)
	plan, err := r.node.Tables.Plans.Plan(r.ctx, r.name, selection)
	if err != nil {
		return nil, err
	}
	if only != nil {
		plan.Tickets = slices.DeleteFunc(plan.Tickets, func(t flightrpc.Scan) bool { return t.Bucket.String() != only.String() })
	}
	g.Columns = uuidtypes.Columns(plan.Schema)
	return g, r.node.Tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		g.add(rows)
		return nil
	})
}

// lookup passes the chosen columns of the rows with the request's key to use, which must not keep them.
func (r *request) lookup(use func(arrow.RecordBatch) error) error {
	if r.query.Get("filter") != "" {
		return invalid("a lookup by key takes no filter")
	}
	t, err := r.describeTable(r.name)
	if err != nil {
		return err
	}
	values := r.query["key"]
	if len(values) > len(t.Options.PrimaryKey) {
		return invalid("the primary key of %s has %d columns", t.Name, len(t.Options.PrimaryKey))
	}
	key, err := arrowtext.Row(t.Schema(), t.Options.PrimaryKey[:len(values)], values)
	if err != nil {
		return invalid("%v", err)
	}
	lookup, err := r.node.Tables.Lookups.OpenLookup(r.ctx, flightrpc.Lookup{Path: []string{t.Name}})
	if err != nil {
		return err
	}
	if err := lookup.MatchKeys(key.Schema()); err != nil {
		return err
	}
	found, err := lookup.Find(r.ctx, key, 0)
	if err != nil {
		return err
	}
	if found.Release != nil {
		defer found.Release()
	}
	var fields []arrow.Field
	var columns []arrow.Array
	for _, field := range lookup.Schema().Fields() {
		if !r.query.Has("column") || slices.Contains(r.query["column"], field.Name) {
			fields = append(fields, field)
			columns = append(columns, found.Rows.Column(found.Rows.Schema().FieldIndices(field.Name)[0]))
		}
	}
	return use(array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, found.Rows.NumRows()))
}
