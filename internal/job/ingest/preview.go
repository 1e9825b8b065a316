package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// previewTimeout keeps a partition without a leader from holding up the creation of an ingestion.
const previewTimeout = 3 * time.Second

// dryWorker returns a worker that reads and decodes the records of a definition. It must not run or store anything.
func (ck *checker) dryWorker(d *definition) *worker {
	return &worker{o: ck.o, definitions: ck.definitions, errorsTables: ck.errorsTables, def: d}
}

// preview finds the table that the first records of a new definition would create. It fails only if their types do not go with its
// options: a column that they lack may still come, and what keeps them from being read is for the ingestion to report.
func (ck *checker) preview(ctx context.Context, d definition, topic *meta.Topic, start []position) (result protocol.IngestionCheck, err error) {
	if ck.definitions.tableOf(&d) != nil {
		return result, nil
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	d.TopicID = topic.ID
	d.Flexible = !d.Strict
	w := ck.dryWorker(&d)
	records, err := input{worker: w}.first(ctx, start)
	sample := records
	var first *firstTable
	for err == nil && first == nil && len(records) > 0 {
		var p plan
		first, p, err = newRun(w, nil, 0).planTable(ctx, records)
		if first != nil {
			result.Warning = rejectionWarning(records, first.changes.Failures)
		} else if p.batch != nil {
			result.Warning = rejectionWarning(records, p.batch.Failures)
		}
		if p.change != nil {
			p.change(&d)
		} else {
			records = records[:p.splitAt]
		}
	}
	if err != nil {
		result.Warning = uncheckedWarning(err)
	}
	if first == nil {
		return result, nil
	}
	table := first.definition
	if err := convert.CheckCompared(d.IngestionSpec, table.Schema.Schema, table.Options); err != nil {
		return result, invalid("%v; give it a type with --schema, which may be string", err)
	}
	misfit := newRun(w, nil, 0).checkOptions(table.Options, table.Schema.Schema)
	if misfit == nil {
		result.NewTable = &table
		result.Warning = cmp.Or(ck.tryRecords(ctx, d, draftOf(table), sample), result.Warning)
		return result, nil
	}
	spec := d.IngestionSpec
	spec.Schema = table.Schema
	schema, options, err := convert.BestTable(spec)
	if err == nil {
		_, err = tablecatalog.ResolveOptions(options, schema)
	}
	if err != nil {
		return result, invalid("%v; --schema declares another type", misfit)
	}
	result.Warning = misfit.Error()
	return result, nil
}

// previewExisting returns a warning if the table of a new definition exists, and would not take the first records.
func (ck *checker) previewExisting(ctx context.Context, d definition, start []position) string {
	table := ck.definitions.tableOf(&d)
	if table == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	d.bindToExisting(table)
	d.Flexible = !d.Strict
	records, err := input{worker: ck.dryWorker(&d)}.first(ctx, start)
	if err != nil {
		return uncheckedWarning(err)
	}
	return ck.tryRecords(ctx, d, table, records)
}

// draftOf returns the table that a request would create.
func draftOf(table protocol.CreateTable) *tablecatalog.Table {
	fields := table.Schema.Fields()
	for i, f := range fields {
		fields[i].Nullable = f.Nullable && !slices.Contains(table.Options.PrimaryKey, f.Name)
	}
	return draftTable(table.Name, &protocol.RebuildCheck{Schema: protocol.Schema{Schema: arrow.NewSchema(fields, nil)}, Options: table.Options})
}

// tryRecords returns a warning if a table would not take all values of some records into its columns.
func (ck *checker) tryRecords(ctx context.Context, d definition, table *tablecatalog.Table, records []convert.Record) string {
	d.TableID = max(table.ID, 1) // a draft has none, and with 0 the run would create a table
	dry := &dryRun{run: newRun(ck.dryWorker(&d), &draft{current: table}, 0)}
	if err := dry.decode(ctx, records); err != nil {
		return uncheckedWarning(err)
	}
	return dry.warning(len(records))
}

func uncheckedWarning(err error) string {
	return supervisor.Shorten(fmt.Sprint("the first records were not checked: ", err))
}

func rejectionWarning(records []convert.Record, failures []convert.Failure) string {
	var dry dryRun
	dry.note(records, failures)
	return dry.warning(len(records))
}

// warning is empty if all of the checked records fit.
func (d *dryRun) warning(checked int) string {
	var warnings []string
	if d.misfits > 0 {
		warnings = append(warnings, fmt.Sprintf("%d of the first %s would not be stored; %s", d.misfits, recordsText(int64(checked)), d.findings[0]))
	}
	if len(d.restPaths) > 0 {
		const format = "%d of the first %s would leave values in the column _rest, mostly at %q"
		warnings = append(warnings, fmt.Sprintf(format, d.withRest, recordsText(int64(checked)), d.restPaths[0].Path))
	}
	return strings.Join(warnings, "; ")
}

// first returns about as many records from some positions on as a new table's types are inferred from.
func (in input) first(ctx context.Context, start []position) (all []convert.Record, err error) {
	size := 0
	for partition, at := range start[:min(len(start), trialPartitions)] {
		state, err := in.state(ctx, int32(partition))
		if err != nil {
			return nil, err
		}
		from := max(at.Next, state.LogStart)
		err = in.records(ctx, int32(partition), from, min(from+sampleRecords, state.HighWatermark), func(records []convert.Record) (bool, error) {
			all = append(all, records...)
			for _, r := range records {
				size += len(r.Key) + len(r.Value) + recordOverhead
			}
			return size < readReservation, nil
		})
		if err != nil || size >= readReservation {
			return all, err
		}
	}
	return all, nil
}
