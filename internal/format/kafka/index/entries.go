package index

import (
	"errors"
	"math"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// Limits is what a segment allows its indexes to say. An entry outside of it would send readers to where no batch
// is, and they would ask forever.
type Limits struct {
	End  int64 // offsets lie below it: the next segment's base, the log end, or math.MaxInt64 while unknown
	Size int64 // positions lie below it: the length of the segment's `.log` in bytes
}

// unlimited is for an index that is written before its segment is known.
func unlimited() Limits { return Limits{End: math.MaxInt64, Size: math.MaxInt64} }

// EntryCodec is the difference between the offset index and the time index.
type EntryCodec[E comparable] interface {
	// Size is the length of an entry on disk in bytes.
	Size() int
	Get(b []byte) E
	Put(b []byte, e E)
	// inspect says what is wrong with next when it stands behind prev in an index of a segment with this base, or is
	// empty. first is set for the first entry; prev means nothing then.
	inspect(base int64, limits Limits, prev, next E, first bool) string
}

// entryList is the entries of one index in order: in memory what was appended last, in the file the rest. A sealed
// index is in the file alone, so a process may have any number of them.
//
// The methods that change it belong to the log's writer. All others may run at any time and never wait for it.
//
// Entries are written to the file by write, seal and sync, and when many are in memory; they are durable after sync.
// What a crash loses is rebuilt from the log.
type entryList[E comparable, C EntryCodec[E]] struct {
	File   *filecache.Handle
	codec  C
	base   int64 // of the segment
	limits Limits
	max    int // entries

	// view is nil until something was read from the file.
	view atomic.Pointer[entryView[E]]
	// unsynced says that the file was written to since the last sync began.
	unsynced atomic.Bool
	// damage is what verify found, so that not every reader looks for it again. It means nothing beside a verified view.
	damage atomic.Pointer[logerr.CorruptionError]

	// trimming guards trimmed, which is nil unless the list is sealed and its padding is to be cut off.
	trimming sync.Mutex
	trimmed  func(path string, bytes int64, err error)

	// What follows belongs to the writer.

	// active says that the list takes appends.
	active bool
	// written is how many entries the file of an active list holds. filed of the view is never more.
	written int
	// untrimmed says that the file may be longer than its entries.
	untrimmed bool
}

// entryView is the list as readers see it. It never changes but for count, which only rises.
type entryView[E comparable] struct {
	filed    int          // the first entries, which are in the file alone
	tail     E            // the last of these
	verified bool         // every entry in the file was inspected
	slots    int          // if just inspected: how many entries have room in the file
	recent   []E          // the entries after these; those past count are being written
	Count    atomic.Int64 // all entries
}

const (
	// spillEntries is how many entries are kept in memory before they are written to the file. An index of 2,048 entries
	// covers 8 MiB of records at the default interval.
	spillEntries = 2048
	// warmEntries is how many of these stay in memory for the readers near the log end.
	warmEntries = 128
	firstRecent = 16
)

// create makes this the empty, active list of an empty file. It reads and writes nothing.
func (l *entryList[E, C]) create(file *filecache.Handle, base int64, max int) {
	l.File, l.base, l.max, l.limits = file, base, max, unlimited()
	l.active = true
	l.view.Store(&entryView[E]{verified: true})
}

// open makes this the list of an existing file. Nothing is read before it is needed.
func (l *entryList[E, C]) open(file *filecache.Handle, base int64, max int, limits Limits) {
	l.File, l.base, l.max, l.limits = file, base, max, limits
	l.untrimmed = true
}

// loaded returns a view, of which only the count and the last entry can be trusted. It reads the end of a file not seen
// before.
func (l *entryList[E, C]) loaded() (*entryView[E], error) {
	if view := l.view.Load(); view != nil {
		return view, nil
	}
	view, err := l.peek()
	if err == nil && l.view.CompareAndSwap(nil, view) {
		l.trim(view)
		return view, nil
	}
	if newer := l.view.Load(); newer != nil {
		return newer, nil
	}
	return nil, err
}

// Verify inspects every entry in the file, once. It fails with a [*CorruptionError] at the first one that cannot be
// right. Zeros that a preallocated file ends in are no entries.
func (l *entryList[E, C]) Verify() (*entryView[E], error) {
	for {
		view := l.view.Load()
		if view != nil && view.verified {
			return view, nil
		}
		if damage := l.damage.Load(); damage != nil {
			return nil, damage
		}
		verified, err := l.scan()
		if err == nil && l.view.CompareAndSwap(view, verified) {
			l.trim(verified)
			return verified, nil
		}
		if err != nil && l.view.Load() == view {
			if damage, ok := errors.AsType[*logerr.CorruptionError](err); ok {
				l.damage.Store(damage)
			}
			return nil, err
		}
		// Somebody else inspected the file, or the writer changed it meanwhile.
	}
}

// Activate lets a list of an existing file take appends. It inspects every entry and fails as verify does.
func (l *entryList[E, C]) Activate() error {
	l.TrimPadding(nil)
	view, err := l.Verify()
	if err != nil || l.active {
		return err
	}
	l.active = true
	l.written = view.filed
	l.untrimmed = view.slots > view.filed
	return nil
}

// Entries returns the number of entries.
func (l *entryList[E, C]) Entries() (int, error) {
	view, err := l.loaded()
	if err != nil {
		return 0, err
	}
	return int(view.Count.Load()), nil
}

// Mark returns the number of entries of an active list, for rewind.
func (l *entryList[E, C]) Mark() int { return int(l.view.Load().Count.Load()) }

// Rewind takes back what was appended since mark. It touches the file only if these entries were written meanwhile.
func (l *entryList[E, C]) Rewind(mark int) error { return l.truncate(mark) }

// final returns the last entry, and false when there is none.
func (l *entryList[E, C]) final() (entry E, found bool, err error) {
	view, err := l.loaded()
	if err != nil {
		return entry, false, err
	}
	entry, found = view.last()
	return entry, found, nil
}

func (v *entryView[E]) last() (E, bool) {
	count := int(v.Count.Load())
	if count > v.filed {
		return v.recent[count-v.filed-1], true
	}
	return v.tail, count > 0
}

// Search returns the first entry for which after is true and the one before it. after is false for all entries up to
// some point and true for all others. Entries that do not exist are reported by index: before exists if index > 0, at
// exists if found.
func (l *entryList[E, C]) Search(after func(E) bool) (before, at E, index int, found bool, err error) {
	for {
		view, err := l.Verify()
		if err != nil {
			return before, at, 0, false, err
		}
		recent := view.recent[:int(view.Count.Load())-view.filed]
		i := sort.Search(len(recent), func(i int) bool { return after(recent[i]) })
		if i < len(recent) {
			at, found = recent[i], true
		}
		if i > 0 {
			return recent[i-1], at, view.filed + i, found, nil
		}
		if view.filed == 0 || !after(view.tail) {
			return view.tail, at, view.filed, found, nil
		}
		before, at, index, err = l.searchFile(view.filed, after)
		if l.view.Load() == view {
			return before, at, index, err == nil, err
		}
		// The writer cut the file meanwhile, or wrote more of it. Look again at what there is now.
		at, found = *new(E), false
	}
}

// fullBut reports whether an active list takes no more entries but spare ones.
func (l *entryList[E, C]) fullBut(spare int) bool {
	return int(l.view.Load().Count.Load()) >= l.max-spare
}

// push adds an entry that was inspected to an active list. When many are in memory it writes them to the file first,
// and adds nothing if that fails.
func (l *entryList[E, C]) push(entry E) error {
	view := l.view.Load()
	count := int(view.Count.Load())
	if count-view.filed == len(view.recent) {
		if len(view.recent) >= spillEntries {
			if err := l.Write(); err != nil {
				return err
			}
		}
		view = l.grow()
	}
	view.recent[count-view.filed] = entry
	view.Count.Store(int64(count + 1))
	return nil
}

// PushWrites reports whether the next entry of an active list makes it write to the file, which may have to be created.
func (l *entryList[E, C]) PushWrites() bool {
	view := l.view.Load()
	return len(view.recent) >= spillEntries && int(view.Count.Load())-view.filed == len(view.recent)
}

// grow makes room for one more entry in memory and returns the new view.
func (l *entryList[E, C]) grow() *entryView[E] {
	view := l.view.Load()
	used := int(view.Count.Load()) - view.filed
	if used < len(view.recent) {
		return view
	}
	grown := &entryView[E]{filed: view.filed, tail: view.tail, verified: true}
	grown.recent = make([]E, max(firstRecent, 2*used))
	copy(grown.recent, view.recent)
	grown.Count.Store(view.Count.Load())
	l.view.Store(grown)
	return grown
}

// Write writes the entries that are in memory alone to the file. They are not durable. Most of them leave the memory.
// On a list that is not active it does nothing.
func (l *entryList[E, C]) Write() error {
	if !l.active {
		return nil
	}
	view := l.view.Load()
	count := int(view.Count.Load())
	if l.written < count {
		if err := l.writeEntries(view.recent[l.written-view.filed : count-view.filed]); err != nil {
			return err
		}
		l.written = count
	}
	if count-view.filed > 2*warmEntries {
		l.keep(view, count-warmEntries)
	}
	return nil
}

// keep leaves the entries from the filed-th on in memory.
func (l *entryList[E, C]) keep(view *entryView[E], filed int) {
	count := int(view.Count.Load())
	kept := &entryView[E]{filed: filed, tail: view.recent[filed-view.filed-1], verified: true}
	kept.recent = make([]E, max(firstRecent, 2*(count-filed)))
	copy(kept.recent, view.recent[filed-view.filed:count-view.filed])
	kept.Count.Store(int64(count))
	l.view.Store(kept)
}

// Seal writes what is in memory, gives the file its exact length and frees the memory. It is not durable before sync.
// On a list that is not active it does nothing.
func (l *entryList[E, C]) Seal() error {
	if !l.active {
		return nil
	}
	if err := l.Write(); err != nil {
		return err
	}
	view := l.view.Load()
	count := int(view.Count.Load())
	if count == 0 {
		// The file of a sealed index is there.
		if _, err := l.File.Acquire(); err != nil {
			return err
		}
		l.File.Release()
	}
	if l.untrimmed {
		if err := l.truncateFile(count); err != nil {
			return err
		}
	}
	sealed := &entryView[E]{filed: count, verified: view.verified}
	sealed.tail, _ = view.last()
	sealed.Count.Store(int64(count))
	l.view.Store(sealed)
	l.active = false
	return nil
}

// Sync makes the entries that were written durable. It blocks on the device, if any were since the last one, and may run
// while the writer continues.
func (l *entryList[E, C]) Sync() error {
	if !l.unsynced.Swap(false) {
		return nil
	}
	err := l.File.Sync()
	if err != nil {
		l.unsynced.Store(true)
	}
	return err
}

// truncate drops all entries of an active list but the first count.
func (l *entryList[E, C]) truncate(count int) error {
	view := l.view.Load()
	if count >= int(view.Count.Load()) {
		return nil
	}
	cut := &entryView[E]{filed: min(count, view.filed), tail: view.tail, verified: true}
	if count > view.filed {
		cut.recent = append(cut.recent, view.recent[:count-view.filed]...)
	}
	if count < view.filed {
		tail, err := l.readFiled(count - 1)
		if err != nil {
			return err
		}
		cut.tail = tail
	}
	cut.Count.Store(int64(count))
	if count >= l.written {
		l.view.Store(cut)
		return nil
	}
	return l.cutFile(cut)
}

// cutFile shortens the file to the entries of a new view. The view is published first, because a reader that finds the file
// short retries only if the view has changed.
func (l *entryList[E, C]) cutFile(cut *entryView[E]) error {
	count := int(cut.Count.Load())
	before := l.view.Swap(cut)
	if err := l.truncateFile(count); err != nil {
		l.view.Store(before)
		return err
	}
	l.written = count
	return nil
}

// Reset drops all entries, readable or not, and makes the list active.
func (l *entryList[E, C]) Reset() error {
	l.TrimPadding(nil)
	if err := l.cutFile(&entryView[E]{verified: true}); err != nil {
		return err
	}
	l.active = true
	l.limits = unlimited()
	return nil
}
