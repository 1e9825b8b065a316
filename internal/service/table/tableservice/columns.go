package tableservice

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
)

// binding ties a writer's input to one version of its table's schema.
type binding struct {
	input     *arrow.Schema
	columns   arrowcast.Version // that are stored
	converter *arrowcast.Converter
	// newest is the table's version at the last batch. If columns is older, toNewest converts to it.
	newest   int16
	toNewest *arrowcast.Converter
}

// matchColumns binds a new writer, after adding the columns that its table lacks if the table allows that.
func (w *Writer) matchColumns(ctx context.Context, input *arrow.Schema) (err error) {
	if w.command.Delete && !w.table.Keyed() {
		return invalid("table %q has no primary key to delete by", w.table.Name)
	}
	if w.table.Options.AddColumns && w.command.SchemaID == nil && !w.command.Delete {
		if w.table, err = extend(ctx, w.writes.catalog, w.table, input); err != nil {
			return err
		}
	}
	version, err := w.writes.access.version(ctx, w.table, w.command.SchemaID)
	if err != nil {
		return err
	}
	if err := (arrowcast.Write{}).Check(input, version.Schema); err != nil && !w.command.Delete {
		return err
	}
	w.binding, err = w.bind(input, version)
	return err
}

func (w *Writer) bind(input *arrow.Schema, version arrowcast.Version) (b binding, err error) {
	b = binding{input: input, newest: version.ID}
	if b.columns, err = version.Select(arrowcast.Names(routing.WriteSchema(w.table.Options, version.Schema, input))); err != nil {
		return b, err
	}
	match := arrowcast.Write{Retypes: w.moved, Key: w.table.Options.PrimaryKey}.Converter
	if w.command.SchemaID != nil {
		match = arrowcast.Exact
	}
	b.converter, err = match(input, b.columns.Schema)
	return b, err
}

// followSchema adapts to a schema change. A writer without a schema id moves to the new version if its input matches that
// by name. Any other stays with its version, whose columns may have been renamed, for as long as no value is lost.
func (w *Writer) followSchema() error {
	table, err := w.writes.catalog.ByID(w.table.ID)
	if err != nil {
		return err
	}
	newest := table.Newest()
	if newest.ID == w.binding.newest {
		return nil
	}
	next, err := w.bind(w.binding.input, newest)
	if err != nil || w.command.SchemaID != nil {
		w.binding.newest = newest.ID
		w.binding.toNewest = arrowcast.Lossless(w.binding.columns, newest.At(newest.Shared(w.binding.columns)))
		return nil
	}
	if err := w.closeSinks(); err != nil { // a stream to another node has one schema
		return err
	}
	w.table = table
	w.binding = next
	return nil
}

func (w *Writer) closeSinks() error {
	if err := w.routeGathered(); err != nil {
		return err
	}
	if err := w.acks.drain(); err != nil {
		return err
	}
	for _, sink := range w.sinks {
		sink.close(true)
	}
	clear(w.sinks)
	return nil
}

// checkReadable refuses converted rows with a value that a read of the newest schema would not show. A primary-key
// tablet checks that for itself.
func (w *Writer) checkReadable(rows arrow.RecordBatch, sequence *int32) error {
	if w.binding.toNewest == nil || w.table.Keyed() {
		return nil
	}
	err := w.binding.toNewest.Each(rows, func(arrow.RecordBatch) error { return nil })
	if err != nil && sequence != nil && w.only.local != nil {
		if first, _ := w.only.local.Log.Duplicate(*w.command.WriterID, *sequence); first != nil { // stored before the change
			return nil
		}
	}
	return err
}
