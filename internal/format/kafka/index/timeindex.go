package index

import (
	"encoding/binary"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// The time index of a segment is an array of entries, big-endian, without header or checksum, whose timestamps rise
// strictly and whose offsets do not fall:
//
//	+--------------------------------------------------+------------------------------+
//	| int64 timestamp, ms since the Unix epoch         | int32 offset - segment base  |
//	+--------------------------------------------------+------------------------------+
//	0                                                  8                             12
//
// It says that the timestamp is the largest one in the segment up to the offset, with which the earliest batch ends that
// has it. A record with a larger timestamp lies behind the offset. The last entry of a sealed segment is its maximum.
//
// Example, base 0, timestamp 1700000000005 at offset 43: 00 00 01 8b cf e5 68 05 00 00 00 2b.
const TimeEntrySize = 12

// TimeEntry is an entry of the time index.
type TimeEntry struct {
	Timestamp int64 // ms since the Unix epoch, -1 unknown
	Offset    int64
}

// Time finds the offset in a segment from which to look for a timestamp. Readers call lookup at any time;
// everything else belongs to the log's writer.
type Time struct {
	entryList[PackedTimeEntry, TimeCodec]
}

// PackedTimeEntry is an entry as it lies on disk.
type PackedTimeEntry struct {
	Timestamp int64
	Relative  int32
}

// TimeCodec encodes time index entries.
type TimeCodec struct{}

// Size is the length of an entry in bytes.
func (TimeCodec) Size() int { return TimeEntrySize }

// Get decodes an entry.
func (TimeCodec) Get(b []byte) PackedTimeEntry {
	_ = b[TimeEntrySize-1]
	return PackedTimeEntry{
		Timestamp: int64(binary.BigEndian.Uint64(b)),
		Relative:  int32(binary.BigEndian.Uint32(b[8:])),
	}
}

// Put encodes an entry.
func (TimeCodec) Put(b []byte, e PackedTimeEntry) {
	_ = b[TimeEntrySize-1]
	binary.BigEndian.PutUint64(b, uint64(e.Timestamp))
	binary.BigEndian.PutUint32(b[8:], uint32(e.Relative))
}

func (TimeCodec) inspect(base int64, limits Limits, prev, next PackedTimeEntry, first bool) string {
	switch {
	case next.Timestamp < 0:
		return "a negative timestamp"
	case next.Relative < 0:
		return "an offset below the segment's base"
	case !first && next.Timestamp <= prev.Timestamp:
		return "a timestamp that does not rise"
	case !first && next.Relative < prev.Relative:
		return "an offset that falls"
	case base+int64(next.Relative) >= limits.End:
		return "an offset past the end of the segment"
	}
	return ""
}

// NewTime returns the index of a new segment, whose index file is empty. It takes appends.
func NewTime(file *filecache.Handle, base int64, maxEntries int) *Time {
	x := new(Time)
	x.create(file, base, maxEntries)
	return x
}

// OpenTime returns the index of a segment on disk; see [openOffsetIndex].
func OpenTime(file *filecache.Handle, base int64, maxEntries int, limits Limits) *Time {
	x := new(Time)
	x.open(file, base, maxEntries, limits)
	return x
}

// Lookup returns the entry with the greatest timestamp at or below the given one, or (-1, base).
func (x *Time) Lookup(timestamp int64) (TimeEntry, error) {
	before, _, index, _, err := x.Search(func(e PackedTimeEntry) bool { return e.Timestamp > timestamp })
	if err != nil {
		return TimeEntry{}, err
	}
	return x.Entry(before, index > 0), nil
}

// Last returns the last entry, or (-1, base). In a sealed segment it is the largest timestamp.
func (x *Time) Last() (TimeEntry, error) {
	last, found, err := x.final()
	if err != nil {
		return TimeEntry{}, err
	}
	return x.Entry(last, found), nil
}

// full reports whether the index takes no more entries but the one that seals it, so that the segment has to roll.
func (x *Time) full() bool { return x.fullBut(1) }

// MaybeAppend adds an entry if the timestamp is larger than the last one's. A smaller one, and an offset below the last
// one's, is an error, and so is a full index unless skipFull says that the entry seals it.
func (x *Time) MaybeAppend(timestamp, offset int64, skipFull bool) error {
	if !skipFull && x.full() {
		return &logerr.IndexFullError{Path: x.File.Path(), Entries: x.max}
	}
	last, found := x.view.Load().last()
	if found && offset < x.base+int64(last.Relative) {
		return &logerr.ArgumentError{Argument: "offset", Value: offset, Reason: "is below the last one in the time index"}
	}
	if found && timestamp < last.Timestamp {
		return &logerr.ArgumentError{Argument: "timestamp", Value: timestamp, Reason: "is below the last one in the time index"}
	}
	if timestamp <= x.Entry(last, found).Timestamp {
		return nil
	}
	relative, fits := relativeOffset(x.base, offset)
	if !fits {
		return &logerr.ArgumentError{Argument: "offset", Value: offset, Reason: outOfSegment(x.base)}
	}
	return x.push(PackedTimeEntry{Timestamp: timestamp, Relative: relative})
}

// TruncateTo drops the entries whose offset is at or above the given one. The index takes appends afterwards, also when
// it was sealed.
func (x *Time) TruncateTo(offset int64) error {
	_, _, index, _, err := x.Search(func(e PackedTimeEntry) bool { return x.base+int64(e.Relative) >= offset })
	if err != nil {
		return err
	}
	if err := x.Activate(); err != nil {
		return err
	}
	return x.truncate(index)
}

// Entry unpacks an entry, or returns (-1, base) if none was found.
func (x *Time) Entry(e PackedTimeEntry, found bool) TimeEntry {
	if !found {
		return TimeEntry{Timestamp: -1, Offset: x.base}
	}
	return TimeEntry{Timestamp: e.Timestamp, Offset: x.base + int64(e.Relative)}
}
