package render

import (
	"io"
)

// BytesBar shows reading progress on a terminal, for a total that may still grow. Elsewhere it shows nothing.
type BytesBar struct {
	w    io.Writer
	bar  *Progress // nil until there is something to read
	done int64
}

// NewBytesBar returns a bar that draws on w.
func NewBytesBar(w io.Writer) *BytesBar { return &BytesBar{w: w} }

// Add raises the expected total.
func (b *BytesBar) Add(bytes int64) {
	if b.bar == nil {
		b.bar = NewProgress(b.w, "reading", 0)
		b.bar.Unit = Size
	}
	b.bar.total += bytes
}

// More counts bytes that were read.
func (b *BytesBar) More(bytes int64) {
	b.done += bytes
	if b.bar != nil {
		b.bar.Set(min(b.done, b.bar.total))
	}
}

// End draws the final state, once.
func (b *BytesBar) End() {
	if b.bar != nil && b.bar.terminal {
		b.bar.Finish(min(b.done, b.bar.total))
	}
	b.bar, b.done = nil, 0
}
