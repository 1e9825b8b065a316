package index

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// The offset index of a segment is an array of entries, big-endian, without header or checksum, whose offsets and
// positions both rise strictly:
//
//	+------------------------------+------------------------+
//	| int32 offset - segment base  | int32 position         |
//	+------------------------------+------------------------+
//	0                              4                        8
//
// It says that the batch which starts at the position in the `.log` file ends with the offset. Kafka brokers that index
// once for a whole append say of the append's first batch that it ends with the append's last offset; that is as good
// to start a search from.
//
// Example, base 0, a batch at position 4200 that ends with offset 43: 00 00 00 2b 00 00 10 68.
const OffsetEntrySize = 8

// OffsetEntry is an entry of the offset index.
type OffsetEntry struct {
	Offset   int64
	Position int64
}

// Offset finds the position in a segment from which to look for an offset. Readers call lookup and upperBound at
// any time; everything else belongs to the log's writer.
type Offset struct {
	entryList[PackedIndexEntry, IndexCodec]
}

// PackedIndexEntry is an entry as it lies on disk.
type PackedIndexEntry struct {
	Relative int32
	Position int32
}

// IndexCodec encodes offset index entries.
type IndexCodec struct{}

// Size is the length of an entry in bytes.
func (IndexCodec) Size() int { return OffsetEntrySize }

// Get decodes an entry.
func (IndexCodec) Get(b []byte) PackedIndexEntry {
	_ = b[OffsetEntrySize-1]
	return PackedIndexEntry{
		Relative: int32(binary.BigEndian.Uint32(b)),
		Position: int32(binary.BigEndian.Uint32(b[4:])),
	}
}

// Put encodes an entry.
func (IndexCodec) Put(b []byte, e PackedIndexEntry) {
	_ = b[OffsetEntrySize-1]
	binary.BigEndian.PutUint32(b, uint32(e.Relative))
	binary.BigEndian.PutUint32(b[4:], uint32(e.Position))
}

func (IndexCodec) inspect(base int64, limits Limits, prev, next PackedIndexEntry, first bool) string {
	switch {
	case next.Relative < 0:
		return "an offset below the segment's base"
	case next.Position <= 0:
		return "a position that is not above 0"
	case !first && next.Relative <= prev.Relative:
		return "an offset that does not rise"
	case !first && next.Position <= prev.Position:
		return "a position that does not rise"
	case base+int64(next.Relative) >= limits.End:
		return "an offset past the end of the segment"
	case int64(next.Position) >= limits.Size:
		return "a position past the end of the segment"
	}
	return ""
}

// NewOffset returns the index of a new segment, whose index file is empty. It takes appends.
func NewOffset(file *filecache.Handle, base int64, maxEntries int) *Offset {
	x := new(Offset)
	x.create(file, base, maxEntries)
	return x
}

// OpenOffset returns the index of a segment on disk. It reads nothing: that happens when the index is first asked,
// or takes appends, and fails then with a [*CorruptionError] if the file cannot be right, or with an error that matches
// [fs.ErrNotExist]. The caller rebuilds it then.
func OpenOffset(file *filecache.Handle, base int64, maxEntries int, limits Limits) *Offset {
	x := new(Offset)
	x.open(file, base, maxEntries, limits)
	return x
}

// relativeOffset returns offset - base, and false when that does not fit an index entry: 0 to 2^31-1.
func relativeOffset(base, offset int64) (int32, bool) {
	relative := offset - base
	return int32(relative), relative >= 0 && relative <= math.MaxInt32
}

// Lookup returns the entry with the greatest offset at or below the given one, or (base, 0): a walk from its position
// finds the batch that holds the offset.
func (x *Offset) Lookup(offset int64) (OffsetEntry, error) {
	before, _, index, _, err := x.Search(func(e PackedIndexEntry) bool { return x.base+int64(e.Relative) > offset })
	if err != nil {
		return OffsetEntry{}, err
	}
	if index == 0 {
		return OffsetEntry{Offset: x.base}, nil
	}
	return x.entry(before), nil
}

// UpperBound returns the entry with the smallest position at or above the given one, and false when there is none.
func (x *Offset) UpperBound(position int64) (OffsetEntry, bool, error) {
	_, at, _, found, err := x.Search(func(e PackedIndexEntry) bool { return int64(e.Position) >= position })
	if err != nil || !found {
		return OffsetEntry{}, false, err
	}
	return x.entry(at), true, nil
}

// Last returns the last entry, and false when there is none.
func (x *Offset) Last() (OffsetEntry, bool, error) {
	last, found, err := x.final()
	if err != nil || !found {
		return OffsetEntry{}, false, err
	}
	return x.entry(last), true, nil
}

// full reports whether the index takes no more entries, so that the segment has to roll.
func (x *Offset) full() bool { return x.fullBut(0) }

// Append adds an entry: the batch at the position ends with the offset. It fails, and adds nothing, when the index is
// full, when the offset is not within 2^31-1 of the base and when offset or position do not rise.
func (x *Offset) Append(offset, position int64) error {
	if x.full() {
		return &logerr.IndexFullError{Path: x.File.Path(), Entries: x.max}
	}
	relative, fits := relativeOffset(x.base, offset)
	if !fits {
		return &logerr.ArgumentError{Argument: "offset", Value: offset, Reason: outOfSegment(x.base)}
	}
	if position > math.MaxInt32 {
		return &logerr.ArgumentError{Argument: "position", Value: position, Reason: "is above 2^31-1"}
	}
	entry := PackedIndexEntry{Relative: relative, Position: int32(position)}
	prev, found := x.view.Load().last()
	if wrong := x.codec.inspect(x.base, unlimited(), prev, entry, !found); wrong != "" {
		return &logerr.ArgumentError{Argument: "offset", Value: offset, Reason: "would index " + wrong}
	}
	return x.push(entry)
}

// TruncateTo drops the entries at or above the offset. The index takes appends afterwards, also when it was sealed.
func (x *Offset) TruncateTo(offset int64) error {
	_, _, index, _, err := x.Search(func(e PackedIndexEntry) bool { return x.base+int64(e.Relative) >= offset })
	if err != nil {
		return err
	}
	if err := x.Activate(); err != nil {
		return err
	}
	return x.truncate(index)
}

func (x *Offset) entry(e PackedIndexEntry) OffsetEntry {
	return OffsetEntry{Offset: x.base + int64(e.Relative), Position: int64(e.Position)}
}

func outOfSegment(base int64) string {
	return fmt.Sprintf("is not within 2^31-1 of the segment's base %d", base)
}
