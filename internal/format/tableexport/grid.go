package tableexport

import (
	"bufio"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/text/width"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

const (
	gridPageBytes = 256 << 10 // of cells that are measured together
	maxPadding    = 80        // one long value does not widen every row
)

// grid prints aligned columns for people. Columns widen when a later page needs it.
type grid struct {
	o       Options
	w       *bufio.Writer
	right   []bool
	widths  []int
	pending []cell // row by row
	size    int
}

type cell struct {
	text  string
	width int
}

func newGrid(w io.Writer, schema *arrow.Schema, opts Options) *grid {
	g := &grid{o: opts, w: bufio.NewWriter(w), widths: make([]int, schema.NumFields())}
	for i, f := range schema.Fields() {
		g.right = append(g.right, arrowtext.IsNumber(f.Type))
		g.add(i, f.Name)
	}
	return g
}

// add escapes what would control a terminal or reorder the line, and measures the rest.
func (g *grid) add(column int, text string) {
	var b strings.Builder
	used := 0
	for _, r := range text {
		if g.o.MaxWidth > 0 && used >= g.o.MaxWidth {
			b.WriteRune('…')
			used++
			break
		}
		switch {
		case r >= ' ' && r <= '~':
			used++
		case unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			n, _ := b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
			used += n
			continue
		case unicode.In(r, unicode.Mn, unicode.Cf):
		case width.LookupRune(r).Kind() == width.EastAsianWide, width.LookupRune(r).Kind() == width.EastAsianFullwidth:
			used += 2
		default:
			used++
		}
		b.WriteRune(r)
	}
	g.pending, g.size = append(g.pending, cell{b.String(), used}), g.size+b.Len()+1
	g.widths[column] = max(g.widths[column], min(used, maxPadding))
}

func (g *grid) Write(batch arrow.RecordBatch) error {
	var text []byte
	rows := int(batch.NumRows())
	for row := range rows {
		for i, column := range batch.Columns() {
			text = arrowtext.AppendText(text[:0], column, row)
			if arrowtext.IsNull(column, row) {
				text = append(text, "NULL"...)
			}
			g.add(i, string(text))
		}
		if g.size >= gridPageBytes || (g.o.Live && row == rows-1) {
			if err := g.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *grid) flush() error {
	for n, c := range g.pending {
		i := n % len(g.widths)
		before, after := "", strings.Repeat(" ", max(0, g.widths[i]-c.width))
		if g.right[i] {
			before, after = after, before
		}
		after += "  "
		if i == len(g.widths)-1 {
			after = "\n"
		}
		_, _ = g.w.WriteString(before + c.text + after) // Flush reports the error
	}
	g.pending, g.size = g.pending[:0], 0
	return g.w.Flush()
}

func (g *grid) Close() error { return g.flush() }
