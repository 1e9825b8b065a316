package tableclient

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A table that a rebuild has replaced acknowledges the batches that it has, and refuses the others. A writer keeps those until it has
// asked each bucket, and then writes their rows to the new table.

// IsReplaced reports whether an error says that a rebuild has replaced the table, so that its offsets begin anew.
func IsReplaced(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.FailedPrecondition && strings.HasPrefix(s.Message(), protocol.TableReplaced)
}

// isRefusedBySwap reports whether a call has ended at a batch that a rebuild kept out of its bucket. It has stored no later one either.
func isRefusedBySwap(err error) bool {
	return IsReplaced(err) || flightrpc.HasReason(err, flightrpc.ReasonSealed)
}

// errOtherTable explains why the name of a known table now has another.
func errOtherTable(known, now *protocol.Table) error {
	if routing.LineageOf(now).HasReplaced(routing.LineageOf(known).Identity) {
		return plain(status.Errorf(codes.FailedPrecondition, "%stable %q was rebuilt, and its offsets begin again", protocol.TableReplaced, known.Name))
	}
	return plain(status.Errorf(codes.NotFound, "table %s was dropped and created again, or another table was given its name", known.Name))
}

func (w *Writer) describe() (table flightrpc.DescribedTable, err error) {
	err = retry(w.ctx, w.options.RetryTimeout, func() (err error) {
		table, err = w.client.describeBriefly(w.ctx, w.table.Name)
		return err
	})
	return table, err
}

// isReplaced reports whether a rebuild is found to have replaced the writer's table.
func (w *Writer) isReplaced() bool {
	if w.replaced {
		return true
	}
	if table, err := w.describe(); err == nil {
		w.replaced = routing.LineageOf(table.Table).HasReplaced(routing.LineageOf(w.table).Identity)
	}
	return w.replaced
}

// wasReplaced reports whether a rebuild is the cause of a failure.
func (w *Writer) wasReplaced(failure error) bool {
	return (status.Code(failure) == codes.NotFound || IsReplaced(failure)) && w.isReplaced()
}

// keepForSuccessor returns nil if a bucket's failure means that its batches belong in the table that has replaced its own.
func (w *Writer) keepForSuccessor(b *bucketWriter, failure error) error {
	if !w.wasReplaced(failure) {
		return failure
	}
	if status.Code(failure) == codes.NotFound && b.uncertain > 0 {
		return plain(status.Errorf(codes.NotFound,
			"table %s was rebuilt, and the old table is gone: rows that were not acknowledged may or may not be stored", w.table.Name))
	}
	b.refused = true
	return nil
}

// refusedRows is a batch that the old table does not have.
type refusedRows struct {
	rows arrow.RecordBatch
	info flightrpc.PutBatch
}

// moveToSuccessor does nothing unless the writer has found its table replaced. That can happen again while it moves.
func (w *Writer) moveToSuccessor() error {
	for w.replaced {
		if err := w.finishStreams(); err != nil {
			return err
		}
		refused, err := w.takeRefused()
		if err != nil {
			return err
		}
		renames, err := w.bindToSuccessor()
		if err != nil {
			return err
		}
		for _, r := range refused {
			rows, omitted := rename(renames, r.rows, omittedColumns(r.rows, r.info.Omitted))
			if err := w.writeRefused(rows, r.info.Changes, omitted); err != nil {
				return fmt.Errorf("table %s was rebuilt, and does not take rows that were meant for the old one: %w", w.table.Name, err)
			}
		}
	}
	return nil
}

// writeRefused leaves out the columns that the new table lacks if they have no value: a log's batch has all of its table's.
func (w *Writer) writeRefused(rows arrow.RecordBatch, changes []byte, omitted map[string][]bool) error {
	for at, f := range slices.Backward(rows.Schema().Fields()) {
		isUnwanted := !w.table.Schema().HasField(f.Name) || len(rows.Schema().FieldIndices(f.Name)) > 1
		if isUnwanted && rows.Column(at).NullN() == int(rows.NumRows()) {
			rows = withoutColumn(rows, at)
		}
	}
	_, err := w.write(rows, changes, omitted)
	return err
}

func (w *Writer) takeRefused() ([]refusedRows, error) {
	var refused []refusedRows
	for _, b := range w.buckets {
		for _, sent := range b.inFlight {
			rows, err := sent.decode()
			if err != nil {
				return nil, err
			}
			refused = append(refused, refusedRows{rows: rows, info: sent.info})
		}
	}
	return refused, nil
}

func (s sentBatch) decode() (arrow.RecordBatch, error) {
	return flightrpc.Rows(&flight.FlightData{DataHeader: s.frame.Header, DataBody: bytes.Join(s.frame.Body, nil)}, s.schema)
}

// bindToSuccessor returns how the columns were renamed.
func (w *Writer) bindToSuccessor() (routing.Renames, error) {
	table, err := w.describe()
	if err != nil {
		return nil, err
	}
	renames, follows := routing.LineageOf(table.Table).RenamesSince(routing.LineageOf(w.table).Identity)
	if !follows {
		return nil, errOtherTable(w.table, table.Table)
	}
	w.table = table.Table
	w.isPartial = table.OmittedBuckets > 0
	w.router = routing.New(table.Options)
	w.renames = w.renames.Then(renames)
	w.buckets = map[routing.Target]*bucketWriter{}
	w.addBuckets(table.Buckets)
	w.input = nil
	w.bytes = 0
	w.replaced = false
	return renames, nil
}

// match converts to and from text only after a rebuild, which may have given a column that type.
func (w *Writer) match(input, to *arrow.Schema) (*arrowcast.Converter, error) {
	return arrowcast.Write{Retypes: w.renames != nil, Key: w.table.Options.PrimaryKey}.Converter(input, to)
}

func rename(renames routing.Renames, rows arrow.RecordBatch, omitted map[string][]bool) (arrow.RecordBatch, map[string][]bool) {
	if len(renames) == 0 {
		return rows, omitted
	}
	flags := map[string][]bool{}
	for name, omits := range omitted {
		flags[renames.Name(name)] = omits
	}
	return renames.Rows(rows), flags
}

// omittedColumns turns the bitmaps of a batch into the argument of [Writer.WritePatches].
func omittedColumns(rows arrow.RecordBatch, bitmaps []byte) map[string][]bool {
	omitted := map[string][]bool{}
	width := flightrpc.OmittedBytes(int(rows.NumCols()))
	for row := range len(bitmaps) / width {
		for column := range int(rows.NumCols()) {
			if !bitutil.BitIsSet(bitmaps[row*width:], column) {
				continue
			}
			name := rows.ColumnName(column)
			if omitted[name] == nil {
				omitted[name] = make([]bool, rows.NumRows())
			}
			omitted[name][row] = true
		}
	}
	return omitted
}
