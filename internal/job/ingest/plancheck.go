package ingest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The newest records of a topic stand for those to come. These bound how many are decoded for a plan.
const (
	trialRecords    = 100 // of each partition
	trialPartitions = 64
)

// CheckPlan implements [rebuild.Filler]. A refill has its own checks, since it decodes the whole topic.
func (rf *Refills) CheckPlan(ctx context.Context, plan rebuild.Plan) (notes []string, err error) {
	if plan.Refill != nil {
		return retypingNotes(plan)
	}
	dropped := slices.DeleteFunc(slices.Clone(plan.Shape.Drop), plan.Schema.HasField) // which are added again
	if err := rf.errorsTables.checkDrop(ctx, plan.Table, dropped); err != nil {
		return nil, err
	}
	for _, d := range rf.definitions.index().byTable[plan.Table.Name] {
		if d.Refills != "" {
			switch {
			case !plan.IsInPlace || !plan.Table.Lifecycle.Phase.IsRebuilding():
			case len(plan.Shape.Drop)+len(plan.Shape.Rename) > 0:
				return nil, tableservice.Errorf(tableservice.Precondition, "ingestion %q is being rebuilt, and the swap would undo a rename or a drop; "+
					"wait, or run 'tidemark ingest rebuild %[1]s --cancel'", d.Refills)
			default:
				notes = append(notes, fmt.Sprintf("Ingestion %q is being rebuilt, and its new table does not get this change. Repeat it after the swap.", d.Refills))
			}
			continue
		}
		more, err := rf.checkPlanOf(ctx, cmp.Or(rf.definitions.followTable(d), d), plan)
		if tableservice.KindOf(err) == tableservice.Invalid {
			return nil, invalid("ingestion %q fills the table, and could not go on: %s", d.Name, tableservice.Message(err))
		}
		if err != nil {
			return nil, fmt.Errorf("checking the change for ingestion %q: %w", d.Name, err)
		}
		notes = append(notes, more...)
	}
	return notes, nil
}

func (rf *Refills) checkPlanOf(ctx context.Context, d *definition, plan rebuild.Plan) (notes []string, err error) {
	planned := &protocol.RebuildCheck{Schema: protocol.Schema{Schema: plan.Schema}, Options: plan.Options}
	draft := draftTable(d.Table, planned)
	if err := convert.CheckTable(d.IngestionSpec, plan.Schema, plan.Options); err != nil {
		return nil, invalid("%v", err)
	}
	if err := cmp.Or(d.checkKeyed(draft), d.checkSoftDeletes(draft)); err != nil {
		return nil, err
	}
	if d.SoftDeletes && (slices.Contains(plan.Shape.Drop, softdelete.Column) || plan.Shape.Rename[softdelete.Column] != "") {
		return nil, invalid("it marks deleted rows in the column %s, and they would come back", softdelete.Column)
	}
	if err := convert.CheckReshape(d.IngestionSpec, plan.Shape, plan.Schema); err != nil {
		return nil, invalid("%v", err)
	}
	if d.TableID != plan.Table.ID {
		return nil, nil
	}
	trials, err := rf.tryNewest(auth.WithoutSession(ctx), d, plan, planned)
	if err != nil {
		return nil, err
	}
	if lost := firstLost(trials); lost != nil {
		reason := "(shown to those who may read the topic)"
		if auth.Allowed(ctx, auth.Read, auth.Topic(d.Topic)) {
			reason = explain(&lost.record, lost.after.err)
		}
		return nil, invalid("its newest records fit the table, and would not fit the new one: %s", reason)
	}
	// The table remembers its former names. What is left here are records with both names, and rebuilds during an upgrade.
	for _, from := range slices.Sorted(maps.Keys(plan.Shape.Rename)) {
		switch to := plan.Shape.Rename[from]; {
		case from == to || !keepsOldName(trials, from, to):
		case plan.IsInPlace:
			notes = append(notes, fmt.Sprintf("Records of ingestion %q still have the field %q, and its values will not go to %q.", d.Name, from, to))
		default:
			return nil, invalid("its records still have the field %q, so new rows would lack %q; rename the column once they have the new name, "+
				"or give the field that name with --column and --exclude of 'tidemark ingest rebuild'", from, to)
		}
	}
	for _, name := range plan.Shape.Drop {
		if slices.ContainsFunc(trials, func(t *trial) bool { return t.after.values[name] != "" }) && !plan.Schema.HasField(name) {
			notes = append(notes, fmt.Sprintf("Records of ingestion %q still have %q, so new rows bring it back, unless you add it to that one's --exclude.", d.Name, name))
		}
	}
	return notes, nil
}

// trial is what the table and the planned one make of a record.
type trial struct {
	record        convert.Record
	before, after decoded
}

// decoded is what a table makes of a record. It is zero if the record is skipped.
type decoded struct {
	err      error
	isStored bool
	isDelete bool
	// values has the JSON of those renamed and dropped columns that are not null.
	values map[string]string
}

// tryNewest returns the trials of the newest records, of which the newest is first.
func (rf *Refills) tryNewest(ctx context.Context, d *definition, plan rebuild.Plan, planned *protocol.RebuildCheck) ([]*trial, error) {
	topic, exists := rf.o.Meta.View().TopicByID(d.TopicID)
	if !exists {
		return nil, nil
	}
	current := &protocol.RebuildCheck{Schema: protocol.Schema{Schema: plan.Table.Newest().Schema}, Options: plan.Table.Options}
	before := rf.newDryRun(&refillPlan{next: d, check: current}, plan.Table.FormerNames(protocol.Reshape{}))
	former := rf.o.Catalog.InheritedNames(plan.Table, plan.Shape)
	if plan.IsInPlace {
		former = plan.Table.FormerNames(plan.Shape)
	}
	after := rf.newDryRun(&refillPlan{next: d, check: planned, request: protocol.RebuildTable{Reshape: plan.Shape}}, former)
	columns := slices.Concat(plan.Shape.Drop, slices.Collect(maps.Keys(plan.Shape.Rename)), slices.Collect(maps.Values(plan.Shape.Rename)))
	var trials []*trial
	for partition := range min(int32(topic.Partitions()), trialPartitions) {
		state, err := before.run.input.state(ctx, partition)
		if err != nil {
			return nil, err
		}
		from := max(state.HighWatermark-trialRecords, state.LogStart)
		err = before.run.input.records(ctx, partition, from, state.HighWatermark, func(records []convert.Record) (bool, error) {
			for _, r := range records {
				place := convert.Record{Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp}
				trials = append(trials, &trial{record: place, before: before.try(ctx, r, columns), after: after.try(ctx, r, columns)})
			}
			return true, ctx.Err()
		})
		if err != nil {
			return nil, err
		}
	}
	slices.Reverse(trials)
	slices.SortStableFunc(trials, func(a, b *trial) int { return cmp.Compare(b.record.Timestamp, a.record.Timestamp) })
	return trials, nil
}

// try decodes a record, and returns the values of some columns. One that would make the ingestion wait counts as skipped.
func (d *dryRun) try(ctx context.Context, record convert.Record, columns []string) decoded {
	p, err := d.run.convert(ctx, group{records: []convert.Record{record}})
	b := p.batch
	switch {
	case err != nil || b == nil:
		return decoded{}
	case len(b.Failures) > 0:
		return decoded{err: b.Failures[0].Err}
	case len(b.Index) == 0:
		return decoded{}
	}
	result := decoded{isStored: true, isDelete: b.Deleted != nil && b.Deleted[0], values: map[string]string{}}
	for at, f := range b.Rows.Schema().Fields() {
		if slices.Contains(columns, f.Name) && !arrowtext.IsNull(b.Rows.Column(at), 0) {
			result.values[f.Name] = supervisor.Shorten(string(arrowtext.AppendJSON(nil, b.Rows.Column(at), 0)))
		}
	}
	return result
}

// firstLost returns the newest upsert or the newest delete that the table takes, if the planned one does not. A record that only the
// planned table takes shows that the source has changed, so those before it do not count.
func firstLost(trials []*trial) *trial {
	isDecided := map[bool]bool{}
	for _, t := range trials {
		switch {
		case t.before.err != nil && t.after.isStored:
			return nil
		case !t.before.isStored || isDecided[t.before.isDelete]:
		case t.after.err != nil:
			return t
		default:
			isDecided[t.before.isDelete] = true
		}
	}
	return nil
}

// keepsOldName reports whether the newest record with a value for either name would not give the renamed column that value.
func keepsOldName(trials []*trial, from, to string) bool {
	for _, t := range trials {
		old, next := t.before.values[from], t.after.values[to]
		switch {
		case old == "" && next == "":
		case old == "":
			return false
		default:
			return next == "" || (next != old && next == t.before.values[to])
		}
	}
	return false
}
