package format

import (
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// A mark is the last frame of a WAL object and records up to where the log had been acknowledged when the object's group
// was sealed. It distinguishes a window that lost its object from one that was never acknowledged (F-15):
//
//	windows   | own, acknowledged | GONE | own, sealed when all before it was acknowledged: its mark says so |
//
// The format has no field for that: the header's sticky length is 0 in version 1 and makes other readers skip as many
// bytes, the trim offset has its own meaning, and a sentinel is all zeros. But any record fits into a frame, and a
// recovery ignores records of a stream that does not exist (WAL-29). So a mark is a record, of one row and no payload, of
// the highest stream id, which is never assigned; it sorts behind all others (WAL-4), and its base offset is the logical
// offset below which every window was acknowledged.
//
//	stream id   epoch   base offset     count   payload
//	2^63 - 1    -1      acknowledged    1       none
//
// An object has none when nothing of its epoch had been acknowledged, or when the mark does not fit into the window.
const MarkStream = catalog.StreamID(math.MaxInt64)

// MarkSize is the length of a mark's frame.
const MarkSize = FrameHeaderSize + RecordHeaderSize

// WALMark returns the mark of a log that was acknowledged up to a window.
func WALMark(acked int64) Record { return Record{Stream: MarkStream, Epoch: -1, Base: acked, Count: 1} }

// IsMark reports whether the record is a mark: it belongs to no stream, and its base offset says up to where the log was
// acknowledged.
func (r Record) IsMark() bool {
	return r.Stream == MarkStream && r.Epoch == -1 && r.Count == 1 && len(r.Payload) == 0 && r.Base >= 0 && r.Base%Window == 0
}
