package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// draftTable returns the table that a rebuild would begin with. It exists only in memory.
func draftTable(name string, planned *protocol.RebuildCheck) *tablecatalog.Table {
	t := &tablecatalog.Table{
		Table: &meta.Table{Name: name, Buckets: planned.Options.Buckets}, Options: planned.Options,
		Versions: []arrowcast.Version{arrowcast.Positional(planned.Schema.Schema)},
	}
	if len(planned.Options.PrimaryKey) > 0 {
		t.Kind = meta.PrimaryKeyTable
	}
	return t
}

// draft is the target of a dry run, whose changes stay in memory.
type draft struct{ current *tablecatalog.Table }

func (d *draft) table() (*tablecatalog.Table, error) { return d.current, nil }

func (d *draft) alter(_ context.Context, _ *tablecatalog.Table, growth *convert.Growth) error {
	fields := d.current.Newest().Schema.Fields()
	for _, changed := range []protocol.Schema{growth.Widen, growth.Add} {
		if changed.Schema == nil {
			continue
		}
		for _, f := range changed.Fields() {
			if at := slices.IndexFunc(fields, func(have arrow.Field) bool { return have.Name == f.Name }); at >= 0 {
				fields[at] = f
			} else {
				fields = append(fields, f)
			}
		}
	}
	schema := arrow.NewSchema(fields, nil)
	if schema.Equal(d.current.Newest().Schema) {
		return nil
	}
	if _, err := tablecatalog.ResolveOptions(d.current.Options, schema); err != nil {
		return invalid("%v", err)
	}
	version := arrowcast.Positional(schema)
	version.ID = d.current.Newest().ID + 1
	altered := *d.current
	altered.Lifecycle.FormerNames = d.current.FormerNames(protocol.Reshape{})
	altered.Versions = []arrowcast.Version{version}
	d.current = &altered
	return nil
}

// dryRun decodes records as a refill would, and stores nothing.
type dryRun struct {
	run *run
	// rejected has the records that the old table lacks too.
	rejected map[replay.Position]bool
	misfits  int
	findings []string
	// withRest counts the records that leave a value in the column _rest, and restPaths has the commonest paths of those.
	withRest  int64
	restPaths []protocol.RestPath
}

// findMisfits adds to a check the records that the ingestion has stored, and that do not fit the planned table.
func (rf *Refills) findMisfits(ctx context.Context, plan *refillPlan) error {
	stored, err := rf.progresses.of(plan.current)
	if err != nil {
		return err
	}
	seen := rebuild.SourceEnds{}
	if err := rf.o.Rebuilds.ReadSourceEnds(ctx, plan.current.TableID, seen); err != nil {
		return err
	}
	stored.raiseTo(seen[plan.current.Source])
	var former formernames.Names
	if t := rf.definitions.tableOf(plan.current); t != nil {
		former = rf.o.Catalog.InheritedNames(t, plan.request.Reshape)
	}
	d := rf.newDryRun(plan, former)
	for _, run := range plan.current.errorRuns() {
		err := rf.errorsTables.of(plan.current).Positions(ctx, run, func(at replay.Position, _ reason.Code) { d.rejected[at] = true })
		if err != nil {
			return err
		}
	}
	for partition, start := range plan.start {
		end := stored.position(int32(partition)).Next
		err := d.run.input.records(ctx, int32(partition), start.Next, end, func(records []convert.Record) (bool, error) {
			return true, d.decode(ctx, records)
		})
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}
	}
	if d.misfits > 0 {
		plan.check.Reason = misfitsReason(d.misfits)
		plan.check.Findings = d.findings
	}
	return nil
}

// newDryRun takes the former names that the planned table has.
func (rf *Refills) newDryRun(plan *refillPlan, former formernames.Names) *dryRun {
	table := draftTable(plan.next.Table, plan.check)
	table.Lifecycle.FormerNames = former
	def := *plan.next
	def.adoptShape(table, plan.request.Rename)
	r := newRun(rf.checker.dryWorker(&def), &draft{current: table}, 0)
	return &dryRun{run: r, rejected: map[replay.Position]bool{}}
}

func (d *dryRun) decode(ctx context.Context, records []convert.Record) error {
	if len(records) == 0 {
		return nil
	}
	p, err := d.run.convert(ctx, group{records: records})
	if errors.Is(err, convert.ErrSplit) && len(records) > 1 {
		p, err = inHalves(records), nil
	}
	if err != nil {
		return err
	}
	if p.splitAt > 0 {
		if err := d.decode(ctx, records[:p.splitAt]); err != nil {
			return err
		}
		return d.decode(ctx, records[p.splitAt:])
	}
	if p.batch != nil {
		d.note(records, p.batch.Failures)
		d.withRest += p.batch.Rest.Records
		d.restPaths = p.batch.Rest.AddTo(d.restPaths)
	}
	return nil
}

func (d *dryRun) note(records []convert.Record, failures []convert.Failure) {
	slices.SortFunc(failures, func(a, b convert.Failure) int { return int(a.Index - b.Index) })
	for _, f := range failures {
		record := &records[f.Index]
		if d.rejected[replay.Position{Partition: record.Partition, Offset: record.Offset}] {
			continue
		}
		d.misfits++
		if len(d.findings) < maxRefillFindings {
			d.findings = append(d.findings, explain(record, f.Err))
		}
	}
}

func misfitsReason(count int) string {
	return fmt.Sprintf("records that were stored do not fit the new table: %d; --allow-loss leaves them in the errors table", count)
}
