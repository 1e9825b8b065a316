package kvtablet

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// runCursor reads one sorted run of a buffer, and passes over the rows outside of [oldest, newest].
type runCursor struct {
	pages          pages
	all, rest      []position
	oldest, newest position
	entry          entry // of rest[0]
}

func (c *runCursor) shows(at position) bool { return c.oldest <= at && at <= c.newest }

// countBelow returns the number of the run's entries whose keys are below key.
func (c *runCursor) countBelow(key []byte) int {
	n, _ := slices.BinarySearchFunc(c.all, key, func(at position, key []byte) int { return bytes.Compare(c.pages.entry(at).key, key) })
	return n
}

func (c *runCursor) moveTo(rest []position) {
	for len(rest) > 0 && !c.shows(rest[0]) {
		rest = rest[1:]
	}
	c.rest = rest
	if len(rest) > 0 {
		c.entry = c.pages.entry(rest[0])
	}
}

// bufferCursor reads the newest entry of each key in some buffers, in the order of keys, deletes included.
type bufferCursor struct {
	runs  []runCursor // newest first
	valid bool
	entry entry
}

// include adds the rows of a view from an index on. They must be older than those that the cursor has.
func (c *bufferCursor) include(v bufferView, from int) {
	sorted := v.sort()
	for _, run := range slices.Backward(sorted.runs) {
		c.runs = append(c.runs, runCursor{pages: sorted.pages, all: run, oldest: v.rows[from], newest: v.rows[len(v.rows)-1]})
	}
}

// seek moves to the first key that is not below key.
func (c *bufferCursor) seek(key []byte) {
	for i := range c.runs {
		r := &c.runs[i]
		r.moveTo(r.all[r.countBelow(key):])
	}
	c.pickLeast()
}

// seekBelow moves to the last key that is below key, or to the last of all if that is nil.
func (c *bufferCursor) seekBelow(key []byte) {
	var last []byte
	c.valid = false
	for i := range c.runs {
		r := &c.runs[i]
		below := r.all
		if key != nil {
			below = r.all[:r.countBelow(key)]
		}
		for _, at := range slices.Backward(below) {
			if !r.shows(at) {
				continue
			}
			if found := r.pages.entry(at).key; !c.valid || bytes.Compare(found, last) > 0 {
				last = found
				c.valid = true
			}
			break
		}
	}
	if c.valid {
		c.seek(last) // which finds its newest entry
	}
}

func (c *bufferCursor) next() {
	for i := range c.runs {
		r := &c.runs[i]
		for len(r.rest) > 0 && bytes.Equal(r.entry.key, c.entry.key) {
			r.moveTo(r.rest[1:])
		}
	}
	c.pickLeast()
}

func (c *bufferCursor) pickLeast() {
	c.valid = false
	for i := range c.runs {
		r := &c.runs[i]
		if len(r.rest) > 0 && (!c.valid || bytes.Compare(r.entry.key, c.entry.key) < 0) {
			c.valid = true
			c.entry = r.entry
		}
	}
}

// rowSource is the rows of one moment. rowStore.applying guards it.
type rowSource struct {
	// files has all rows that are older than the buffered ones, and may have some of those too.
	files    pebble.Reader
	buffered []bufferView // newest first
}

// currentRows needs r.applying, and its result is valid as long as that is held.
func (r *rowStore) currentRows() rowSource {
	return rowSource{files: r.db.pebble, buffered: r.frozen.appendView(r.active.appendView(nil))}
}

// iterator reads the stored values of a [rowSource] in the order of their keys. Its methods work like Pebble's, except
// that Next descends after SeekLT.
type iterator struct {
	files    *pebble.Iterator
	buffered bufferCursor
	// order is positive if the key of the files comes before the buffered one, so that the current value is in the files.
	order      int
	descending bool
}

// iterate calls f with an iterator, whose errors fail the tablet. It calls source under r.applying.
func (r *rowStore) iterate(source func() rowSource, f func(*iterator) error) error {
	r.applying.RLock()
	return r.iterateFrom(source(), r.applying.RUnlock, f)
}

// iterateFrom is iterate for a caller that holds r.applying. It calls pinned, before f, once it no longer needs that.
func (r *rowStore) iterateFrom(source rowSource, pinned func(), f func(*iterator) error) error {
	files, err := source.files.NewIter(nil)
	pinned()
	if err != nil {
		return r.life.fail(err)
	}
	it := &iterator{files: files}
	for _, v := range source.buffered {
		it.buffered.include(v, 0)
	}
	err = f(it)
	return cmp.Or(r.life.fail(files.Close()), r.local.downloadErr(), err)
}

func (it *iterator) First() bool { return it.SeekGE(nil) }

func (it *iterator) SeekGE(key []byte) bool {
	it.descending = false
	if len(key) > 0 {
		it.files.SeekGE(key)
	} else { // with the race detector, Pebble panics on a seek to the empty key
		it.files.First()
	}
	it.buffered.seek(key)
	return it.skipDeleted()
}

// SeekLT takes nil for a key above all.
func (it *iterator) SeekLT(key []byte) bool {
	it.descending = true
	if key != nil {
		it.files.SeekLT(key)
	} else {
		it.files.Last()
	}
	it.buffered.seekBelow(key)
	return it.skipDeleted()
}

func (it *iterator) Next() bool {
	it.advance()
	return it.skipDeleted()
}

func (it *iterator) advance() {
	if it.order >= 0 && it.descending {
		it.files.Prev()
	} else if it.order >= 0 {
		it.files.Next()
	}
	if it.order <= 0 && it.descending {
		it.buffered.seekBelow(it.buffered.entry.key)
	} else if it.order <= 0 {
		it.buffered.next()
	}
}

// skipDeleted moves on to the first key that has a value, and reports whether there is one.
func (it *iterator) skipDeleted() bool {
	for it.buffered.valid {
		switch {
		case it.files.Valid() && it.descending:
			it.order = bytes.Compare(it.files.Key(), it.buffered.entry.key)
		case it.files.Valid():
			it.order = bytes.Compare(it.buffered.entry.key, it.files.Key())
		case it.files.Error() != nil:
			return false
		default:
			it.order = -1
		}
		if it.order > 0 || it.buffered.entry.value != nil {
			return true
		}
		it.advance()
	}
	it.order = 1
	return it.files.Valid()
}

func (it *iterator) Key() []byte {
	if it.order > 0 {
		return it.files.Key()
	}
	return it.buffered.entry.key
}

func (it *iterator) Value() []byte {
	if it.order > 0 {
		return it.files.Value()
	}
	return it.buffered.entry.value
}

// Error returns the error that has ended the iteration. The next seek clears it.
func (it *iterator) Error() error { return it.files.Error() }
