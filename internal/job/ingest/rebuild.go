package ingest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Rebuild starts to decode an ingestion's topic again into a new table, with new settings. The caller needs the rights to alter the
// ingestion and to rebuild its table.
func (rf *Refills) Rebuild(ctx context.Context, body protocol.RebuildIngestion) (*protocol.Rebuild, error) {
	plan, err := rf.planRebuild(ctx, body)
	if err != nil {
		return nil, err
	}
	return rf.o.Rebuilds.StartRefill(ctx, plan.request, plan.refill)
}

// CheckRebuild says whether [Refills.Rebuild] would stop for edits, rows that merge or records that no longer fit. It reads the table and
// the topic, and changes nothing.
func (rf *Refills) CheckRebuild(ctx context.Context, body protocol.RebuildIngestion) (*protocol.RebuildCheck, error) {
	plan, err := rf.planRebuild(ctx, body)
	if err != nil {
		return nil, err
	}
	if body.AllowLoss || plan.check.Reason != "" {
		return plan.check, nil
	}
	if !plan.refill.Filters {
		err = rf.o.Rebuilds.FindRefillMerges(ctx, plan.request, plan.check)
	}
	if err == nil && plan.check.Reason == "" {
		err = rf.findMisfits(ctx, plan)
	}
	return plan.check, err
}

// refillPlan is a rebuild of an ingestion that has passed its first checks.
type refillPlan struct {
	current, next *definition
	start         []position
	request       protocol.RebuildTable
	refill        *rebuild.Refill
	check         *protocol.RebuildCheck
}

func (rf *Refills) planRebuild(ctx context.Context, body protocol.RebuildIngestion) (*refillPlan, error) {
	d, err := rf.definitions.find(ctx, body.Name)
	if err != nil {
		return nil, err
	}
	d = cmp.Or(rf.definitions.followTable(d), d) // its worker may not have stored that yet
	if err := rf.checkRebuildable(ctx, d, body.AllowLoss); err != nil {
		return nil, err
	}
	next := *d
	plan := &refillPlan{current: d, next: &next, request: body.RebuildTable}
	plan.request.Name = d.Table
	if err := next.setForRebuild(body.Set, &plan.request.Reshape); err != nil {
		return nil, err
	}
	if err := rf.addChangedDefaults(d, &plan.request.Reshape); err != nil {
		return nil, err
	}
	if err := rf.definitions.excludeFormerPaths(&next, d.Exclude); err != nil {
		return nil, err
	}
	if err := rf.checkNoRenames(&next); err != nil && !body.AllowLoss {
		return nil, err
	}
	if err := rf.checkSameDefaults(d, plan.request.Reshape); err != nil && !body.AllowLoss {
		return nil, err
	}
	if plan.start, err = rf.refillStart(ctx, d, body.AllowLoss); err != nil {
		return nil, err
	}
	settings := refillSettings{
		Before: d.IngestionSpec, After: next.IngestionSpec, CreatedMs: d.CreatedMs, Renamed: body.Rename, Start: plan.start, Truncation: d.Truncation,
	}
	plan.refill = &rebuild.Refill{
		By: rebuild.Ingestion, Job: d.Name, Settings: jobrecord.Encode(settings), AllowLoss: body.AllowLoss,
		Filters:       (next.Where != "" && next.Where != d.Where) || (d.SoftDeletes && !next.SoftDeletes) || body.Keep != "",
		ChoosesFields: choosesOtherFields(d.IngestionSpec, next.IngestionSpec),
	}
	if plan.check, err = rf.o.Rebuilds.CheckRefill(ctx, plan.request, plan.refill); err != nil {
		return nil, err
	}
	if d.SoftDeletes && next.SoftDeletes && !body.AllowLoss {
		if err := rf.checkNoTruncatedRows(ctx, d); err != nil {
			return nil, err
		}
	}
	if !body.AllowLoss {
		rf.checker.warnOfEarlierEdits(ctx, d)
	}
	return plan, rf.checkRefill(ctx, &next, plan.check)
}

// checkNoTruncatedRows fails if a table has soft-deleted rows from before its latest truncation, which is where a refill begins.
func (rf *Refills) checkNoTruncatedRows(ctx context.Context, d *definition) error {
	t, err := rf.o.Catalog.ByID(d.TableID)
	if err != nil || d.Truncation == nil || !t.Newest().Schema.HasField(softdelete.Column) {
		return err
	}
	truncated := time.UnixMilli(d.Truncation.TimeMs).UTC().Format("2006-01-02 15:04:05.000Z")
	counted, err := rf.o.Tables.Plans.Count(ctx, d.Table, flightrpc.Selection{Filter: fmt.Sprintf("%s <= '%s'", softdelete.Column, truncated)})
	if err != nil || counted.Rows == 0 {
		return err
	}
	return tableservice.Errorf(tableservice.Precondition,
		"the topic is read again from its latest truncation, so the new table would lack %d of the soft-deleted rows; %s", counted.Rows, rebuild.AllowLossHint)
}

// choosesOtherFields reports whether new settings can leave a field empty that the old ones filled.
func choosesOtherFields(before, after protocol.IngestionSpec) bool {
	dropsIncluded := slices.ContainsFunc(before.Include, func(part string) bool { return !slices.Contains(after.Include, part) })
	dropsColumn := slices.ContainsFunc(before.Columns, func(c protocol.IngestionColumn) bool { return !slices.Contains(after.Columns, c) })
	excludesMore := slices.ContainsFunc(after.Exclude, func(path string) bool { return !slices.Contains(before.Exclude, path) })
	return dropsIncluded || dropsColumn || excludesMore ||
		before.Format != after.Format || before.Subject != after.Subject || !slices.Equal(before.KeyColumns, after.KeyColumns)
}

func (rf *Refills) checkRebuildable(ctx context.Context, d *definition, allowLoss bool) error {
	if d.Topics != "" {
		return invalid("a rebuild is for the ingestion of one topic, such as %s", memberName(d.Name, "TOPIC"))
	}
	if err := cmp.Or(d.authorize(ctx), d.checkNoRefill()); err != nil {
		return err
	}
	t, err := rf.o.Catalog.Table(d.Table)
	switch {
	case d.TableID == 0:
		return invalid("ingestion %q has no table yet, so 'tidemark ingest alter' is enough", d.Name)
	case err != nil || t.ID != d.TableID:
		return tableservice.Errorf(tableservice.Precondition, "table %q is not the one that the ingestion has filled; %s", d.Table, d.restartHint())
	case !allowLoss && rf.checker.mergesCompacted(d, t.Options):
		return tableservice.Errorf(tableservice.Precondition,
			"the topic is compacted, so it may lack records that the table has merged; %s", rebuild.AllowLossHint)
	case d.pendingRestart() != nil:
		return tableservice.Errorf(tableservice.Aborted, "ingestion %q is applying a truncation; try again", d.Name)
	}
	for _, other := range rf.definitions.index().byTable[d.Table] {
		if other.Name != d.Name && other.Refills == "" && !allowLoss {
			return tableservice.Errorf(tableservice.Precondition, "another ingestion fills table %q too; %s", d.Table, rebuild.AllowLossHint)
		}
	}
	return nil
}

// checkNoRefill refuses to change a definition that belongs to a rebuild.
func (d *definition) checkNoRefill() error {
	if d.Refills != "" {
		return invalid("ingestion %q is part of a rebuild; 'tidemark ingest rebuild %s --cancel' ends it", d.Name, d.Refills)
	}
	return nil
}

// setForRebuild applies new settings. Declared columns and the layout change the new table, and leave the others as they are.
func (d *definition) setForRebuild(changes map[string]json.RawMessage, shape *protocol.Reshape) error {
	if len(changes) == 0 {
		return nil
	}
	before := d.IngestionSpec
	d.Schema = protocol.Schema{}
	d.Options = protocol.Options{}
	if err := d.set(changes); err != nil {
		return err
	}
	given := d.Options
	layout := protocol.Options{Buckets: given.Buckets, BucketKey: given.BucketKey, PartitionBy: given.PartitionBy, PrimaryKey: given.PrimaryKey}
	if string(jobrecord.Encode(layout)) != string(jobrecord.Encode(given)) {
		return invalid("of a table's options, a rebuild changes the buckets, the bucket key, the partitions and the primary key; 'table alter' changes others")
	}
	shape.Buckets = cmp.Or(given.Buckets, shape.Buckets)
	for to, from := range map[*[]string][]string{&shape.BucketKey: given.BucketKey, &shape.PartitionBy: given.PartitionBy, &shape.PrimaryKey: given.PrimaryKey} {
		if from != nil {
			*to = from
		}
	}
	d.Options = before.Options
	if shape.PrimaryKey != nil {
		d.Options.PrimaryKey = shape.PrimaryKey
	}
	shape.Add = joinSchemas(shape.Add, d.Schema)
	d.Schema = joinSchemas(before.Schema, d.Schema)
	return nil
}

// joinSchemas may repeat a name.
func joinSchemas(first, second protocol.Schema) protocol.Schema {
	if first.Schema == nil || second.Schema == nil {
		return protocol.Schema{Schema: cmp.Or(first.Schema, second.Schema)}
	}
	return protocol.Schema{Schema: arrow.NewSchema(slices.Concat(first.Fields(), second.Fields()), nil)}
}

// checkRefill checks a definition against the table that its rebuild would make.
func (rf *Refills) checkRefill(ctx context.Context, d *definition, planned *protocol.RebuildCheck) error {
	t := draftTable(d.Table, planned)
	if err := convert.CheckTable(d.IngestionSpec, planned.Schema.Schema, planned.Options); err != nil {
		return invalid("%v", err)
	}
	return cmp.Or(d.checkKeyed(t), d.checkSoftDeletes(t), d.checkUnmatched(t), d.checkEpoch(planned.Schema.Schema), rf.checker.checkSubject(ctx, d))
}

// refillStart returns where the records begin that the table was made of. It fails if the topic no longer has them.
func (rf *Refills) refillStart(ctx context.Context, d *definition, allowLoss bool) ([]position, error) {
	topic, exists := rf.o.Meta.View().TopicByID(d.TopicID)
	if !exists {
		return nil, tableservice.Errorf(tableservice.Precondition, "topic %q was deleted; 'tidemark table rebuild' needs no topic", d.Topic)
	}
	if len(d.Lost) > 0 && !allowLoss {
		return nil, tableservice.Errorf(tableservice.Precondition, "%s", d.describeLoss())
	}
	p, err := rf.progresses.of(d)
	if err != nil {
		return nil, err
	}
	if len(d.FormerSources) > 0 && d.Truncation == nil { // it was started again, and where it first began is not known
		p.Starts = nil
	}
	start := make([]position, topic.Partitions())
	err = eachPartition(topic, func(b protocol.Bucket) error {
		state, err := rf.o.Tables.Buckets.BucketState(ctx, b)
		if err != nil {
			return fmt.Errorf("partition %d: %w", b.Bucket, err)
		}
		first := p.start(b.Bucket)
		if state.LogStart > first && p.position(b.Bucket).Next > first && !allowLoss {
			return tableservice.Errorf(tableservice.Precondition,
				"the topic no longer has what the table holds: partition %d begins at offset %d, and the ingestion began at %d; %s",
				b.Bucket, state.LogStart, first, rebuild.AllowLossHint)
		}
		start[b.Bucket].Next = max(first, state.LogStart)
		return nil
	})
	return start, err
}

// describeLoss says why an ingestion with a lost partition cannot be rebuilt.
func (d *definition) describeLoss() string {
	first := slices.Min(slices.Collect(maps.Keys(d.Lost)))
	return fmt.Sprintf("partition %d of the topic has lost records; %s", first, rebuild.AllowLossHint)
}
