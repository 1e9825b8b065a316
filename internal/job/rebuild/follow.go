package rebuild

import (
	"bytes"
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// follow finds the tables, and gives the staged one the columns and options that the old one has gained since the rebuild began.
// If that changes the record, it reports that the worker is out of date.
func (a *attempt) follow(ctx context.Context) (isCurrent bool, err error) {
	if a.old, err = a.o.Catalog.ByID(a.record.Table); err != nil {
		return false, err
	}
	a.staged = a.service.stagedOf(a.record)
	if a.staged == nil {
		return false, &StopError{Reason: fmt.Sprintf("table %q was dropped", a.record.stagedName())}
	}
	followed := a.old.Versions[a.record.Followed]
	if followed.ID < a.old.Newest().ID && a.record.Refill == nil { // a refill gets its columns from the records
		if err := a.followColumns(ctx, followed, a.old.Versions[followed.ID+1]); err != nil {
			return false, err
		}
		return false, a.o.Commit(ctx, a.record.edited(func(r *record) { r.Followed++ }))
	}
	if a.plan, err = newPlan(a.record.Shape, followed.Schema, a.old.Options); err != nil {
		return false, fmt.Errorf("%w: %w", errRestart, err)
	}
	a.plan.restChanges = tableservice.RestChangesOf(a.old, a.record.Shape)
	return true, a.followOptions(ctx)
}

// followColumns takes one step, since the text that a value becomes depends on the type that it had last.
func (a *attempt) followColumns(ctx context.Context, from, to arrowcast.Version) error {
	if !keepsNames(from, to) {
		return fmt.Errorf("%w: a column was dropped or renamed", errRestart)
	}
	p, err := newPlan(a.record.Shape, to.Schema, a.old.Options)
	if err == nil && p.where.changesMeaning(from.Schema, to.Schema) {
		return fmt.Errorf("%w: a column of the condition has another type", errRestart)
	}
	if err == nil && p.keepRule != nil && p.keepRule.changesMeaning(a.staged.Newest().Schema) {
		return fmt.Errorf("%w: the column that orders the rows has another type", errRestart)
	}
	if err == nil {
		_, err = p.newTransform(to.Schema, p.schema)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errRestart, err)
	}
	for range 2 { // one alteration changes either the type of a column, or its default and whether it takes nulls
		var added, widened []arrow.Field
		for _, want := range p.schema.Fields() {
			have, exists := a.staged.Newest().Schema.FieldsByName(want.Name)
			switch {
			case !exists:
				added = append(added, want)
			case !arrow.TypeEqual(have[0].Type, want.Type) || have[0].Nullable != want.Nullable, arrowcast.DefaultOf(have[0]) != arrowcast.DefaultOf(want):
				widened = append(widened, want)
			}
		}
		if len(added)+len(widened) == 0 {
			break
		}
		err := a.alterStaged(ctx, protocol.Alteration{
			Add: protocol.Schema{Schema: arrow.NewSchema(added, nil)}, Widen: protocol.Schema{Schema: arrow.NewSchema(widened, nil)},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// keepsNames reports whether a later version has every column and nested field of an earlier one, under the same name.
func keepsNames(earlier, later arrowcast.Version) bool {
	names := namesByID(later)
	for id, name := range namesByID(earlier) {
		if now, exists := names[id]; !exists || now != name {
			return false
		}
	}
	return true
}

func namesByID(v arrowcast.Version) map[int32]string {
	names := map[int32]string{}
	var visit func(fields []arrow.Field, ids []int32)
	visit = func(fields []arrow.Field, ids []int32) {
		for i, id := range ids[:min(len(ids), len(fields))] {
			names[id] = fields[i].Name
			visit(arrowcast.Children(fields[i].Type), v.Nested[id])
		}
	}
	visit(v.Schema.Fields(), v.Fields)
	return names
}

func (a *attempt) followOptions(ctx context.Context) error {
	want, err := tablecatalog.ResolveOptions(a.plan.options, a.staged.Newest().Schema)
	if err != nil {
		return fmt.Errorf("%w: %w", errRestart, err)
	}
	if sameOptions(want, a.staged.Options) {
		return nil
	}
	if want.Buckets != a.staged.Buckets { // rows without a bucket key would go to other buckets than before
		return fmt.Errorf("%w: the number of buckets was changed", errRestart)
	}
	err = a.alterStaged(ctx, protocol.Alteration{
		RetentionMs: &want.RetentionMs, RetentionBytes: &want.RetentionBytes, Compression: &want.Compression, AddColumns: &want.AddColumns,
		Lake: &want.Lake, LakeFreshnessMs: &want.LakeFreshnessMs, LogRetentionMs: &want.LogRetentionMs, LakeHistoryMs: &want.LakeHistoryMs,
		LakeStaleReads: &want.LakeStaleReads, LakePortableTypes: &want.LakePortableTypes, BytePlanes: &want.BytePlanes,
		RowTTLMs: &want.RowTTLMs, RowTTLColumn: &want.RowTTLColumn,
		SortBy: append([]string{}, want.SortBy...), BloomFilter: append([]string{}, want.BloomFilter...), // nil would keep the old ones
	})
	if err == nil && !sameOptions(want, a.staged.Options) {
		return fmt.Errorf("%w: the table's options were changed", errRestart)
	}
	return err
}

// sameOptions compares the stored forms, in which an empty list is none.
func sameOptions(a, b protocol.Options) bool {
	return bytes.Equal(jobrecord.Encode(a), jobrecord.Encode(b))
}

func (a *attempt) alterStaged(ctx context.Context, alteration protocol.Alteration) error {
	_, err := a.o.Tables.DDL.AlterTable(ctx, flightrpc.AlterTable{Name: a.staged.Name, Alteration: alteration})
	if tableservice.KindOf(err) == tableservice.Invalid {
		return fmt.Errorf("%w: the new table cannot follow a change of the old one: %w", errRestart, err)
	}
	if err == nil {
		a.staged, err = a.o.Catalog.ByID(a.staged.ID)
	}
	return err
}
