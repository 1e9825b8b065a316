package zstdblock

import (
	"fmt"
	"os"
	"slices"
)

const (
	pageBytes     = 64 << 10
	residentPages = 128

	// A sequence can repeat one of three offsets at no cost in input, so reads of the file are cached in a few lines.
	lineBytes   = 4 << 10
	cachedLines = 8
)

// window is the end of a frame's content, as a ring of pages. The latest pages are in memory and the others in the same slots
// of a file. A page that cannot be written stays in memory: without a temporary directory a frame still decodes.
type window struct {
	size  int64
	end   int64    // position in the content
	pages [][]byte // nil if in the file, or not used yet
	lines []line   // the most recently used first
	file  tempFile
}

type line struct {
	position int64
	data     *[lineBytes]byte
}

func (w *window) reset(size int64) {
	*w = window{size: size, pages: make([][]byte, size/pageBytes+2), file: w.file}
}

func (w *window) slot(position int64) int64 { return position / pageBytes % int64(len(w.pages)) }

func (w *window) write(p []byte) {
	for len(p) > 0 {
		page := &w.pages[w.slot(w.end)]
		if *page == nil {
			*page = w.newPage()
		}
		n := copy((*page)[w.end%pageBytes:], p)
		p, w.end = p[n:], w.end+int64(n)
	}
}

// newPage returns the memory of the oldest resident page, if that can move to the file.
func (w *window) newPage() []byte {
	if oldest := w.end - residentPages*pageBytes; oldest >= 0 {
		slot := w.slot(oldest)
		if page := w.pages[slot]; w.file.writeAt(page, slot*pageBytes) == nil {
			w.pages[slot] = nil
			return page
		}
	}
	return make([]byte, pageBytes)
}

// appendTo appends n bytes from a position within the window.
func (w *window) appendTo(dst []byte, position int64, n int) ([]byte, error) {
	for n > 0 {
		from, err := w.from(position)
		if err != nil {
			return nil, err
		}
		from = from[:min(n, len(from))]
		dst, position, n = append(dst, from...), position+int64(len(from)), n-len(from)
	}
	return dst, nil
}

// from returns the rest of the page or line that holds a position.
func (w *window) from(position int64) ([]byte, error) {
	slot := w.slot(position)
	if page := w.pages[slot]; page != nil {
		return page[position%pageBytes:], nil
	}
	start := position - position%lineBytes
	i := slices.IndexFunc(w.lines, func(l line) bool { return l.position == start })
	if i < 0 {
		if len(w.lines) < cachedLines {
			w.lines = append(w.lines, line{data: new([lineBytes]byte)})
		}
		i = len(w.lines) - 1
		w.lines[i].position = start
		if _, err := w.file.ReadAt(w.lines[i].data[:], slot*pageBytes+start%pageBytes); err != nil {
			return nil, fmt.Errorf("the temporary file of a zstd window: %w", err)
		}
	}
	l := w.lines[i]
	copy(w.lines[1:], w.lines[:i])
	w.lines[0] = l
	return l.data[position-start:], nil
}

// tempFile is created by its first write.
type tempFile struct {
	*os.File
	named bool // Windows does not delete an open file
}

func (f *tempFile) writeAt(p []byte, position int64) (err error) {
	if f.File == nil {
		if f.File, err = os.CreateTemp("", "tidemark-zstd-"); err != nil {
			return err
		}
		f.named = os.Remove(f.Name()) != nil
	}
	_, err = f.WriteAt(p, position)
	return err
}

func (f *tempFile) close() {
	if f.File == nil {
		return
	}
	_ = f.Close() // its content is no longer needed
	if f.named {
		_ = os.Remove(f.Name())
	}
	*f = tempFile{}
}
