package tablefile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
)

// read is the second pass over a text file.
func (f *textFile) read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	bound, err := bind(names(f.fields()), target, f.opts.IgnoreExtra)
	if err != nil {
		return err
	}
	styles := make([]arrowtext.Style, target.NumFields())
	for i := range styles {
		styles[i] = f.opts.Style
	}
	positions := make([]int, len(f.columns))
	for i, c := range f.columns {
		if positions[i] = -1; !c.filler {
			positions[i], bound = bound[0], bound[1:]
		}
		if positions[i] >= 0 {
			styles[positions[i]] = c.style
		}
	}
	builder := arrowtext.NewBuilder(target, styles...)
	flush := func() error {
		batch := builder.Finish()
		defer batch.Release()
		return emit(batch)
	}
	if f.in.pipe != nil {
		f.in.pipe.flush = flush
	}
	rows, err := f.rows(true)
	if err != nil {
		return err
	}
	known, row := names(target.Fields()), make([]arrowtext.Value, target.NumFields())
	add := func(values []arrowtext.Value, line int64) error {
		clear(row)
		for i, v := range values {
			if i == len(positions) { // a key after the sample of a pipe
				if err := flush(); err != nil { // the rows so far lack it
					return err
				}
				f.addColumns(rows.columns())
				positions = match(rows.columns(), known)
			}
			if at := positions[i]; at >= 0 {
				row[at] = v
			} else if strings.TrimSpace(v.Text) != "" && !f.opts.IgnoreExtra {
				return fmt.Errorf("line %d: %w", line, extraColumn(rows.columns()[i], known))
			}
		}
		if err := builder.Append(row); err != nil {
			return fmt.Errorf("line %d, %w", line, err)
		}
		if builder.Size() < batchBytes {
			return nil
		}
		return flush()
	}
	for {
		values, line, err := rows.next()
		if errors.Is(err, io.EOF) {
			f.noteSkipped(rows)
			return flush()
		}
		if err == nil {
			err = add(values, line)
		}
		if err != nil {
			return cmp.Or(flush(), err)
		}
	}
}

func (f *textFile) noteSkipped(rows rowSource) {
	csv, ok := rows.(*csvRows)
	if ok && csv.blank > 0 {
		f.opts.Note(fmt.Sprintf("rows without any value were skipped: %d (--keep-blank-rows stores them)", csv.blank))
	}
	if ok && csv.repeated > 0 {
		f.opts.Note(fmt.Sprintf("repetitions of the header were skipped: %d (with --header-line they are data)", csv.repeated))
	}
}
