package tableclient

import (
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

const (
	// With [WriterOptions.Gather], a writer aims at so many rows for each bucket, and holds at most so many bytes for that.
	gatherRowsPerBucket = 2048
	gatherBytes         = 128 << 20
)

// gathered holds converted rows that are not routed yet.
type gathered struct {
	parts       []arrow.RecordBatch
	rows, bytes int64
	// buckets is how many the rows before them went to.
	buckets int64
}

// accept routes converted rows, or holds a copy of them back if they would make small batches.
func (w *Writer) accept(rows arrow.RecordBatch, marks *rowMarks) error {
	g := &w.gathered
	wanted := g.buckets * gatherRowsPerBucket
	if !w.options.Gather || marks != nil || g.buckets <= 1 || rows.NumRows() >= wanted {
		if err := w.routeGathered(); err != nil {
			return err
		}
		return w.route(rows, marks)
	}
	rows, size, err := arrowbatch.Clone(rows)
	if err != nil {
		return err
	}
	if g.bytes+size > gatherBytes {
		if err := w.routeGathered(); err != nil {
			return err
		}
	}
	g.parts, g.rows, g.bytes = append(g.parts, rows), g.rows+rows.NumRows(), g.bytes+size
	if g.rows < wanted {
		return nil
	}
	return w.routeGathered()
}

func (w *Writer) routeGathered() error {
	parts := w.gathered.parts
	if len(parts) == 0 {
		return nil
	}
	w.gathered = gathered{}
	err := w.route(arrowbatch.Concatenate(w.converter.Schema(), parts), nil)
	if errors.Is(err, arrowbatch.ErrTooLarge) {
		return invalid(err.Error())
	}
	return err
}
