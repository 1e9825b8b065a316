package laketable

import (
	"bytes"
	"container/heap"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// merger merges the sorted runs of a temporary file. Of equal keys, those of the earlier run come first.
type merger struct {
	file    *spillFile
	schema  *arrow.Schema
	cursors cursorHeap
	loaded  bool // every cursor has its block in memory
}

// cursor is the next row of a run.
type cursor struct {
	run    int
	blocks []block // from the current one on
	row    int

	rows     arrow.RecordBatch
	keys     *array.Binary
	key      []byte
	rowBytes int64
	// span is the index of the block's rows among those that make the next batch, or -1.
	span int
}

type cursorHeap []*cursor

func (h cursorHeap) Len() int      { return len(h) }
func (h cursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursorHeap) Push(c any)   { *h = append(*h, c.(*cursor)) }

func (h cursorHeap) Less(i, j int) bool {
	order := bytes.Compare(h[i].key, h[j].key)
	return order < 0 || (order == 0 && h[i].run < h[j].run)
}

func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func newMerger(file *spillFile, schema *arrow.Schema, runs [][]block) *merger {
	m := &merger{file: file, schema: schema}
	for i, blocks := range runs {
		if len(blocks) > 0 {
			m.cursors = append(m.cursors, &cursor{run: i, blocks: blocks})
		}
	}
	return m
}

func (m *merger) load(c *cursor) (err error) {
	if c.rows, err = m.file.read(c.blocks[0], m.schema); err != nil {
		return err
	}
	c.keys = keysOf(c.rows)
	c.key = c.keys.Value(c.row)
	c.rowBytes = meanRowBytes(c.rows)
	c.span = -1
	return nil
}

// unload frees the blocks in memory. The next call of next reads them again.
func (m *merger) unload() {
	for _, c := range m.cursors {
		*c = cursor{run: c.run, blocks: c.blocks, row: c.row}
	}
	m.loaded = false
}

func (m *merger) loadAll() error {
	if m.loaded {
		return nil
	}
	for _, c := range m.cursors {
		if err := m.load(c); err != nil {
			return err
		}
	}
	heap.Init(&m.cursors)
	m.loaded = true
	return nil
}

// advance moves the cursor with the lowest key to its next row.
func (m *merger) advance() error {
	c := m.cursors[0]
	c.row++
	switch {
	case c.row < c.keys.Len():
		c.key = c.keys.Value(c.row)
	case len(c.blocks) == 1:
		heap.Pop(&m.cursors)
		return nil
	default:
		c.blocks = c.blocks[1:]
		c.row = 0
		if err := m.load(c); err != nil {
			return err
		}
	}
	heap.Fix(&m.cursors, 0)
	return nil
}

// span is consecutive rows of a block.
type span struct {
	rows        arrow.RecordBatch
	from, count int64
}

// next returns about so many bytes of rows, or io.EOF.
func (m *merger) next(maxBytes int64) (arrow.RecordBatch, error) {
	if len(m.cursors) == 0 {
		return nil, io.EOF
	}
	if err := m.loadAll(); err != nil {
		return nil, err
	}
	var spans []span
	var picks []int32
	for size := int64(0); len(m.cursors) > 0 && len(picks) < sortedBatchRows && size <= maxBytes; {
		c := m.cursors[0]
		if c.span < 0 {
			c.span = len(spans)
			spans = append(spans, span{rows: c.rows, from: int64(c.row)})
		}
		spans[c.span].count++
		picks = append(picks, int32(c.span))
		size += c.rowBytes
		if err := m.advance(); err != nil {
			return nil, err
		}
	}
	for _, c := range m.cursors {
		c.span = -1
	}
	return interleave(m.schema, spans, picks)
}

// interleave returns, for each pick, the next row of the span with that index. It overwrites picks.
func interleave(schema *arrow.Schema, spans []span, picks []int32) (arrow.RecordBatch, error) {
	parts := make([]arrow.RecordBatch, len(spans))
	next := make([]int32, len(spans))
	var total int32
	for i, s := range spans {
		parts[i] = s.rows.NewSlice(s.from, s.from+s.count)
		next[i] = total
		total += int32(s.count)
	}
	for i, pick := range picks {
		picks[i] = next[pick]
		next[pick]++
	}
	return arrowcast.Take(arrowbatch.Concatenate(schema, parts), picks)
}
