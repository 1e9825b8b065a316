package tablefile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// read is the second pass over a text file.
func (f *textFile) read(target *arrow.Schema, emit func(arrow.RecordBatch) error) error {
	bound, err := bind(f, target, f.in.bindOptions(f.opts))
	if err != nil {
		return err
	}
	if f.in.pipe == nil { // which alone may resume
		f.hasNotedCleared = false
	}
	styles := make([]arrowtext.Style, target.NumFields())
	for i := range styles {
		styles[i] = f.opts.Style
	}
	positions := make([]int, len(f.columns))
	for i, c := range f.columns {
		positions[i] = -1
		if !c.filler {
			positions[i], bound = bound[0], bound[1:]
		}
		if positions[i] >= 0 {
			styles[positions[i]] = c.style
		}
	}
	for i := range styles {
		styles[i].IgnoreExtra = f.opts.IgnoreExtra
	}
	builder := arrowtext.NewBuilder(target, styles...)
	changes, pending := f.in.changes, 0
	flush := func() error {
		batch := builder.Finish()
		defer batch.Release()
		defer clear(changes.omitted)
		pending = 0
		return emit(batch)
	}
	if f.in.pipe != nil {
		f.in.pipe.flush = flush
	}
	rows, err := f.resume()
	if err != nil {
		return err
	}
	known, row := names(target.Fields()), make([]arrowtext.Value, target.NumFields())
	var absent arrowtext.Value
	if f.opts.Patch {
		absent.Kind = arrowtext.Omitted
	}
	numbered := f.rowNumbers() != ""
	var exact []int // columns for which a workbook's binary fractions have too many digits
	for i, field := range target.Fields() {
		if f.opts.Escapes == escapesSheet && (arrow.IsInteger(field.Type.ID()) || arrow.IsDecimal(field.Type.ID())) {
			exact = append(exact, i)
		}
	}
	add := func(values []arrowtext.Value, line int64) error {
		for i := range row {
			row[i] = absent
		}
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
			} else if ((v.Kind == arrowtext.String && f.opts.Grow) || strings.TrimSpace(v.Text) != "") && !f.opts.IgnoreExtra && (i > 0 || !numbered) {
				return fmt.Errorf("line %d: %w", line, extraColumn(rows.columns()[i], known))
			}
		}
		if f.layout == nil && !f.opts.Patch {
			if err := f.clearLacking(row, positions, values, line); err != nil {
				return err
			}
		}
		for _, i := range exact {
			if row[i].Kind == arrowtext.JSON {
				row[i].Text = asDisplayed(row[i].Text)
			}
		}
		if err := changes.appendRow(builder, row, pending); err != nil {
			return fmt.Errorf("line %d, %w", line, err)
		}
		pending++
		if builder.Size() < batchBytes {
			return nil
		}
		return flush()
	}
	for {
		values, line, err := f.next(rows)
		if errors.Is(err, io.EOF) {
			f.noteSkipped(rows)
			return flush()
		}
		if err == nil {
			if err = add(values, line); err != nil {
				f.hold(rows, values, line)
			}
		}
		if err != nil {
			return cmp.Or(flush(), err)
		}
	}
}

// clearLacking gives a row the default or null for the keys that only other JSON objects have, and notes the first that may replace a
// stored value. It refuses a null in place of a default that it cannot apply.
// positions has the place in the row of each of the file's columns. values lacks those that only later objects have.
func (f *textFile) clearLacking(row []arrowtext.Value, positions []int, values []arrowtext.Value, line int64) error {
	changes := f.in.changes
	for i, at := range positions {
		if at < 0 || (i < len(values) && values[i].Kind != arrowtext.Omitted) {
			continue
		}
		d := changes.defaults[at]
		isStored := !changes.keyed || changes.overwrites(row, at)
		if d.NeedsValue() && isStored {
			return fmt.Errorf("line %d lacks %q, and the default of that column is not applied; give its value, or null", line, changes.names[at])
		}
		row[at] = arrowtext.Value{}
		given := "null"
		if d.JSON != "" && isStored {
			row[at] = arrowtext.JSONValue(d.JSON)
			given = "the default"
		}
		if !f.hasNotedCleared && changes.overwrites(row, at) {
			f.hasNotedCleared = true
			f.opts.Note(fmt.Sprintf("line %d lacks %q, which other lines have, so its row gets %s there; --patch keeps the stored value", line, changes.names[at], given))
		}
	}
	return nil
}

func (f *textFile) noteSkipped(rows rowSource) {
	csv, ok := rows.(*csvRows)
	if ok && csv.blank > 0 {
		f.opts.Note(fmt.Sprintf("rows without any value were skipped: %d (--keep-blank-rows stores them)", csv.blank))
	}
	if ok && csv.scanner.skipStray && csv.scanner.strayLine > 0 && f.strayLine == 0 { // after the sample of a pipe
		f.opts.Note(strayQuoteNote(csv.scanner.strayLine))
	}
	if ok && csv.repeated > 0 {
		f.opts.Note(fmt.Sprintf("repetitions of the header were skipped: %d (with --header-line they are data)", csv.repeated))
	}
}
