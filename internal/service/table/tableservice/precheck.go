package tableservice

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// precheckKeys is how many keys are looked up at once.
const precheckKeys = 1024

// Precheck finds the rows that a table would refuse, before any of them is stored. It cannot foresee a sum that overflows with the
// stored value or across batches, nor what others change meanwhile. It checks no rights, and is not safe for concurrent use.
type Precheck struct {
	service    *Service
	table      *tablecatalog.Table
	router     *routing.Router
	partitions map[string]bool // that the table lacks
	hasWarned  bool
}

// NewPrecheck returns the check of one write to a table.
func (s *Service) NewPrecheck(t *tablecatalog.Table) *Precheck {
	options := t.Options
	options.Buckets = 1 // only partitions can be refused
	return &Precheck{service: s, table: t, router: routing.New(options), partitions: map[string]bool{}}
}

// Check takes rows with the table's types, and with the columns of [routing.WriteSchema].
func (p *Precheck) Check(ctx context.Context, rows arrow.RecordBatch) error {
	options := p.table.Options
	if !p.hasWarned {
		warnings := textnumbers.InWrite(options, p.table.Newest().Schema, rows)
		p.hasWarned = len(warnings) > 0
		warning.AddAll(ctx, warnings)
	}
	if err := p.service.Writes.checkLake(options, rows); err != nil {
		return err
	}
	if err := p.notePartitions(rows); err != nil {
		return err
	}
	if err := checkOverflow(options, rows); err != nil {
		return err
	}
	if version := options.VersionColumn; version != "" && !rows.Schema().HasField(version) {
		return invalid("each row needs column %q", version)
	}
	return p.CheckKeysExist(ctx, rows)
}

// NeedsStoredRows reports whether rows with some columns can only update stored ones. The result of [Precheck.Check] then holds
// only for as long as nobody deletes their keys.
func (p *Precheck) NeedsStoredRows(columns *arrow.Schema) bool { return p.missingColumn(columns) != "" }

// isRequired reports whether a write must give a new row its value of a column.
func isRequired(f arrow.Field) bool { return !f.Nullable && arrowcast.ConstantOf(f) == nil }

// missingColumn returns a column that a new row needs and that is not among some columns, or "".
func (p *Precheck) missingColumn(columns *arrow.Schema) string {
	for _, f := range p.table.Newest().Schema.Fields() {
		if !columns.HasField(f.Name) && isRequired(f) {
			return f.Name
		}
	}
	return ""
}

func (p *Precheck) notePartitions(rows arrow.RecordBatch) error {
	groups, err := p.router.Route(rows)
	for _, g := range groups {
		if lacksPartition(p.table)(g) {
			p.partitions[g.Partition] = true
		}
	}
	if len(p.partitions) > p.service.Writes.catalog.PartitionsLeft(p.table) {
		return invalid("the partitions of table %q would pass the limit of %d buckets: drop some, or set a retention", p.table.Name, routing.MaxPartitions)
	}
	return err
}

// CheckKeysExist is the part of [Precheck.Check] that depends on the stored rows. It refuses a new key whose row lacks a NOT NULL column.
func (p *Precheck) CheckKeysExist(ctx context.Context, rows arrow.RecordBatch) error {
	lacking := p.missingColumn(rows.Schema())
	if lacking == "" {
		return nil
	}
	ctx = auth.WithoutSession(ctx) // the write's own error would tell as much
	key := p.table.Options.PrimaryKey
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range key {
		at := rows.Schema().FieldIndices(name)[0]
		fields = append(fields, rows.Schema().Field(at))
		columns = append(columns, rows.Column(at))
	}
	keys := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
	table, err := p.service.Lookups.catalog.ByID(p.table.ID) // another table may have its name by now
	if err != nil {
		return err
	}
	lookup := &Lookup{lookups: p.service.Lookups, table: table}
	if err := lookup.MatchKeys(keys.Schema()); err != nil {
		return err
	}
	for from := int64(0); from < keys.NumRows(); from += precheckKeys {
		some := keys.NewSlice(from, min(from+precheckKeys, keys.NumRows()))
		found, err := lookup.Find(ctx, some, 0)
		if err != nil {
			return err
		}
		missing := firstMissing(some, found.Rows, key)
		if found.Release != nil {
			found.Release()
		}
		if missing >= 0 {
			return invalid("the row with %s=%.100q is new, so it needs column %q", key[0], some.Column(0).ValueStr(missing), lacking)
		}
	}
	return nil
}

// firstMissing returns the first of the wanted rows whose key is not among the found ones, or -1.
func firstMissing(wanted, found arrow.RecordBatch, key []string) int {
	exists := map[string]bool{}
	keys := rowcodec.NewKeys(found, key)
	for row := range int(found.NumRows()) {
		exists[string(keys.Append(nil, row))] = true
	}
	keys = rowcodec.NewKeys(wanted, key)
	for row := range int(wanted.NumRows()) {
		if !exists[string(keys.Append(nil, row))] {
			return row
		}
	}
	return -1
}

// CreatePartitions creates those that the checked rows need, so that no limit refuses them later.
func (p *Precheck) CreatePartitions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	_, err := p.service.Writes.catalog.EnsurePartitions(ctx, p.table.ID, slices.Sorted(maps.Keys(p.partitions)))
	return err
}
