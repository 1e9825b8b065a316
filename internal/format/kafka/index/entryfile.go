package index

import (
	"errors"
	"fmt"
	"io"
	"sort"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/vfs"
)

// This file is what an entryList does with its file.

// peek reads the number of entries and the last two. When the last one is zeros it needs the whole file.
func (l *entryList[E, C]) peek() (*entryView[E], error) {
	file, err := l.File.Acquire()
	if err != nil {
		return nil, err
	}
	defer l.File.Release()
	slots, err := l.slots(file)
	if err != nil {
		return nil, err
	}
	view := &entryView[E]{filed: slots}
	view.Count.Store(int64(slots))
	if slots == 0 {
		view.verified = true
		return view, nil
	}
	block := l.File.Cache.Block()
	defer l.File.Cache.PutBlock(block)
	first := max(slots-2, 0)
	bytes, err := l.readEntries(file, block[:], first, slots-first)
	if err != nil {
		return nil, err
	}
	var zero, before E
	view.tail = l.codec.Get(bytes[len(bytes)-l.codec.Size():])
	if view.tail == zero {
		return l.scan()
	}
	if first < slots-1 {
		before = l.codec.Get(bytes)
	}
	if wrong := l.codec.inspect(l.base, l.limits, before, view.tail, slots == 1); wrong != "" {
		return nil, l.corrupt(slots-1, wrong)
	}
	return view, nil
}

// scan reads the whole file.
func (l *entryList[E, C]) scan() (*entryView[E], error) {
	file, err := l.File.Acquire()
	if err != nil {
		return nil, err
	}
	defer l.File.Release()
	slots, err := l.slots(file)
	if err != nil {
		return nil, err
	}
	block := l.File.Cache.Block()
	defer l.File.Cache.PutBlock(block)

	view := &entryView[E]{verified: true, slots: slots}
	var zero E
	perBlock := filecache.BlockBytes / l.codec.Size()
	zeros := false // the entries have ended
	for start := 0; start < slots; start += perBlock {
		bytes, err := l.readEntries(file, block[:], start, min(perBlock, slots-start))
		if err != nil {
			return nil, err
		}
		for i := start; len(bytes) > 0; i++ {
			entry := l.codec.Get(bytes)
			bytes = bytes[l.codec.Size():]
			zeros = zeros || entry == zero && i > 0
			if zeros && entry == zero {
				continue
			}
			if zeros {
				return nil, l.corrupt(i, "an entry after zeros")
			}
			if wrong := l.codec.inspect(l.base, l.limits, view.tail, entry, i == 0); wrong != "" && entry != zero {
				return nil, l.corrupt(i, wrong)
			} else if wrong != "" {
				zeros = true
				continue
			}
			view.filed, view.tail = i+1, entry
		}
	}
	if slots > 1 && view.filed == 1 && view.tail == zero {
		view.filed = 0 // a preallocated file in which nothing was written, not an entry whose fields are all 0
	}
	view.Count.Store(int64(view.filed))
	return view, nil
}

// slots returns how many entries have room in the file.
func (l *entryList[E, C]) slots(file vfs.File) (int, error) {
	info, err := file.Stat()
	if err != nil {
		return 0, &logerr.IOError{Op: "stat", Path: l.File.Path(), Err: err}
	}
	size := int64(l.codec.Size())
	if rest := info.Size() % size; rest != 0 {
		return 0, &logerr.CorruptionError{
			Path: l.File.Path(), Position: info.Size() - rest, Reason: "length is no multiple of the entry size",
			Want: fmt.Sprintf("%d bytes", size), Got: fmt.Sprintf("%d bytes", rest),
		}
	}
	return int(info.Size() / size), nil
}

// LastOnDisk returns the last entry of the file, right or wrong, and false if there is none, or it cannot be read.
func (l *entryList[E, C]) LastOnDisk() (last E, found bool) {
	if !l.File.IsMade() {
		return last, false
	}
	file, err := l.File.Acquire()
	if err != nil {
		return last, false
	}
	defer l.File.Release()
	slots, err := l.slots(file)
	if err == nil && slots > 0 {
		last, err = l.readEntry(file, slots-1)
	}
	return last, err == nil && last != *new(E)
}

// searchFile is search in the first count entries of the file, when after is true for the last of them.
func (l *entryList[E, C]) searchFile(count int, after func(E) bool) (before, at E, index int, err error) {
	file, err := l.File.Acquire()
	if err != nil {
		return before, at, 0, err
	}
	defer l.File.Release()
	block := l.File.Cache.Block()
	defer l.File.Cache.PutBlock(block)

	size := l.codec.Size()
	perBlock := filecache.BlockBytes / size
	low, high := 0, (count-1)/perBlock // the block of the first entry for which after is true
	for low < high {
		middle := (low + high) / 2
		entry, err := l.readEntryInto(file, block[:], middle*perBlock+perBlock-1)
		if err != nil {
			return before, at, 0, err
		}
		if after(entry) {
			high = middle
		} else {
			low = middle + 1
			before = entry
		}
	}
	start := low * perBlock
	bytes, err := l.readEntries(file, block[:], start, min(perBlock, count-start))
	if err != nil {
		return before, at, 0, err
	}
	entries := len(bytes) / size
	i := sort.Search(entries-1, func(i int) bool { return after(l.codec.Get(bytes[i*size:])) })
	if i > 0 {
		before = l.codec.Get(bytes[(i-1)*size:])
	}
	return before, l.codec.Get(bytes[i*size:]), start + i, nil
}

// writeEntries writes entries to the file, behind those it holds.
func (l *entryList[E, C]) writeEntries(entries []E) error {
	file, err := l.File.Acquire()
	if err != nil {
		return err
	}
	defer l.File.Release()
	defer l.unsynced.Store(true) // also after a failure, of which something may be in the file
	block := l.File.Cache.Block()
	defer l.File.Cache.PutBlock(block)

	size := l.codec.Size()
	position := int64(l.written) * int64(size)
	for len(entries) > 0 {
		n := min(len(entries), filecache.BlockBytes/size)
		for i, entry := range entries[:n] {
			l.codec.Put(block[i*size:], entry)
		}
		if _, err := file.WriteAt(block[:n*size], position); err != nil {
			return &logerr.IOError{Op: "write", Path: l.File.Path(), Err: err}
		}
		position += int64(n * size)
		entries = entries[n:]
	}
	return nil
}

func (l *entryList[E, C]) truncateFile(count int) error {
	file, err := l.File.Acquire()
	if err != nil {
		return err
	}
	defer l.File.Release()
	defer l.unsynced.Store(true)
	if err := file.Truncate(int64(count) * int64(l.codec.Size())); err != nil {
		return &logerr.IOError{Op: "truncate", Path: l.File.Path(), Err: err}
	}
	l.untrimmed = false
	return nil
}

// readFiled returns one entry that is in the file, or none before the first.
func (l *entryList[E, C]) readFiled(i int) (E, error) {
	if i < 0 {
		return *new(E), nil
	}
	file, err := l.File.Acquire()
	if err != nil {
		return *new(E), err
	}
	defer l.File.Release()
	return l.readEntry(file, i)
}

func (l *entryList[E, C]) readEntry(file vfs.File, i int) (E, error) {
	block := l.File.Cache.Block()
	defer l.File.Cache.PutBlock(block)
	return l.readEntryInto(file, block[:], i)
}

func (l *entryList[E, C]) readEntryInto(file vfs.File, buf []byte, i int) (E, error) {
	bytes, err := l.readEntries(file, buf, i, 1)
	if err != nil {
		return *new(E), err
	}
	return l.codec.Get(bytes), nil
}

// readEntries reads count entries from the first-th on into buf and returns their bytes.
func (l *entryList[E, C]) readEntries(file vfs.File, buf []byte, first, count int) ([]byte, error) {
	size := l.codec.Size()
	buf = buf[:count*size]
	n, err := file.ReadAt(buf, int64(first)*int64(size))
	if n == len(buf) {
		return buf, nil
	}
	if errors.Is(err, io.EOF) {
		return nil, l.corrupt(first+n/size, "the file ends before its last entry")
	}
	return nil, &logerr.ReadError{Path: l.File.Path(), Position: int64(first)*int64(size) + int64(n), Err: err}
}

func (l *entryList[E, C]) corrupt(i int, reason string) error {
	return &logerr.CorruptionError{Path: l.File.Path(), Position: int64(i) * int64(l.codec.Size()), Reason: reason}
}

// TrimPadding makes the first reader of a sealed index cut off the zeros that it ends in, and call report. Nil turns that off.
func (l *entryList[E, C]) TrimPadding(report func(path string, bytes int64, err error)) {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	l.trimmed = report
}

func (l *entryList[E, C]) trim(view *entryView[E]) {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	if l.trimmed == nil || view.slots <= view.filed {
		return
	}
	size := int64(l.codec.Size())
	file, err := l.File.Acquire()
	if err == nil {
		err = file.Truncate(int64(view.filed) * size) // needs no sync: padding that comes back is cut again
		l.File.Release()
	}
	l.trimmed(l.File.Path(), int64(view.slots-view.filed)*size, err)
}
