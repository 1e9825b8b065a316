package format

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// IndexTail is how much of an object's end is read at first; usually it holds the whole index (OBJ-3).
const IndexTail = 1 << 20

// ObjectLayout says where the records of a committed object are: the index of a plain object, or that of a composite with
// the objects that hold its blocks (CMP-5).
type ObjectLayout struct {
	Object catalog.ObjectID
	// Components are those of a composite, in order; nil for a plain object.
	Components []Component
	Entries    Index
}

// IsComposite reports whether the blocks lie in other objects.
func (l ObjectLayout) IsComposite() bool { return l.Components != nil }

// Holder returns the object that the i-th entry's position refers to.
func (l ObjectLayout) Holder(i int) catalog.ObjectID {
	if !l.IsComposite() {
		return l.Object
	}
	n := 0
	for n+1 < len(l.Components) && int(l.Components[n+1].FirstBlock) <= i {
		n++
	}
	return l.Components[n].Object
}

// LoadLayout reads the index of an object whose size and attributes are those of metadata. The error is the store's, or
// matches [ErrCorrupt], or is a [*VersionError].
func LoadLayout(
	ctx context.Context, store objstore.Store, namespace string, id catalog.ObjectID, size int64, a catalog.Attributes,
) (ObjectLayout, error) {
	key := DataKey(namespace, id)
	if a.IsComposite() {
		return LoadComposite(ctx, store, key, id)
	}
	index, err := LoadIndex(ctx, store, key, size)
	return ObjectLayout{Object: id, Entries: index}, err
}

// LoadComposite reads a composite whole: its size in metadata is that of what it links (CMP-4).
func LoadComposite(ctx context.Context, store objstore.Store, key string, id catalog.ObjectID) (ObjectLayout, error) {
	b, err := store.Get(ctx, key)
	if err != nil {
		return ObjectLayout{}, err
	}
	c, err := DecodeComposite(key, b)
	return ObjectLayout{Object: id, Components: c.Components, Entries: c.Entries}, err
}

// LoadIndex reads the index of a plain object of size bytes, in one request unless it is long.
func LoadIndex(ctx context.Context, store objstore.Store, key string, size int64) (Index, error) {
	if size < FooterSize {
		return nil, Source{Object: key}.Short("footer", FooterSize, int(size))
	}
	tail := make([]byte, min(size, IndexTail))
	if err := store.ReadRange(ctx, key, tail, size-int64(len(tail))); err != nil {
		return nil, err
	}
	f, err := DecodeFooter(key, size, tail)
	if err != nil {
		return nil, err
	}
	if f.Composite {
		return nil, Source{Object: key}.Corrupt("a composite, not an object with data")
	}
	b := tail
	if missing := size - int64(len(tail)) - f.IndexPosition; missing > 0 {
		b = make([]byte, int(missing)+len(tail))
		if err := store.ReadRange(ctx, key, b[:missing], f.IndexPosition); err != nil {
			return nil, err
		}
		copy(b[missing:], tail)
	}
	end := len(b) - FooterSize
	return DecodeIndex(key, f, b[end-int(f.IndexLen):end])
}

// Runs joins the entries of an index into runs of one stream without a gap, as metadata lists them.
func (x Index) Runs() []catalog.Range {
	var all []catalog.Range
	for _, e := range x {
		if n := len(all) - 1; n >= 0 && all[n].Stream == e.Stream && all[n].End == e.Start {
			all[n].End = e.End()
			all[n].Size += int64(e.Size)
			continue
		}
		all = append(all, catalog.Range{Stream: e.Stream, Epoch: -1, Start: e.Start, End: e.End(), Size: int64(e.Size)})
	}
	return all
}

// CheckRuns compares an object's index with its live ranges in metadata: both must agree on what is live. Of dead ranges
// metadata may have fewer, as a compaction leaves them out (MD-9). It fails with a [*CorruptError].
func (l ObjectLayout) CheckRuns(key string, ranges []catalog.Range, isLive func(s catalog.StreamID, end int64) bool) error {
	type span struct {
		stream     catalog.StreamID
		start, end int64
	}
	said := map[span]bool{}
	for _, r := range ranges {
		said[span{r.Stream, r.Start, r.End}] = true
	}
	for _, r := range l.Entries.Runs() {
		one := span{r.Stream, r.Start, r.End}
		if !said[one] && isLive(r.Stream, r.End) {
			return Source{Object: key}.Corrupt(fmt.Sprintf("index has stream %d from %d to %d, metadata has not",
				r.Stream, r.Start, r.End))
		}
		delete(said, one)
	}
	for r := range said {
		return Source{Object: key}.Corrupt(fmt.Sprintf("index lacks stream %d from %d to %d, which metadata has",
			r.stream, r.start, r.end))
	}
	return nil
}
