package stream

import (
	"io"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// The stored formats, for tools. Package internal/format implements them and draws their bytes.

// BlockHeaderSize is the number of bytes in front of a block's records.
const BlockHeaderSize = format.BlockHeaderSize

// AppendBlock appends the block of records, which are of one stream and in order, to b.
func AppendBlock(b []byte, records []Record) []byte {
	return format.AppendBlock(b, records)
}

// DecodeBlock decodes the block at the front of b, which lies at a position of an object, and returns what follows it.
// Payloads alias b.
func DecodeBlock(object string, position int64, b []byte) (records []Record, rest []byte, err error) {
	return format.DecodeBlock(object, position, b)
}

// DecodeBlockLen returns the length in bytes of the block whose header is at the front of b, as the header gives it. It is
// false if b is shorter than [BlockHeaderSize] or the length is impossible; decoding then reports why.
func DecodeBlockLen(b []byte) (n int64, ok bool) {
	return format.DecodeBlockLen(b)
}

// DecodeBlocks decodes all blocks of one index entry from their bytes (OBJ-4), which must have its Size and match the
// entry. Payloads alias b.
func DecodeBlocks(object string, e IndexEntry, b []byte) ([]Record, error) {
	return format.DecodeBlocks(object, e, b)
}

// CompositeObject is the content of a composite: entries of one stream, each beginning where the one before it ends, and
// the objects that hold them.
type CompositeObject = format.CompositeObject

// Component is an object whose blocks a composite links. It has the entries from FirstBlock up to the next component's
// (CMP-1).
type Component = format.Component

// DecodeComposite decodes a whole composite (CMP-1 to CMP-3). An order that is broken matches [ErrCorrupt] and
// [ErrOrdering].
func DecodeComposite(object string, b []byte) (CompositeObject, error) {
	return format.DecodeComposite(object, b)
}

// DefaultNamespace is the namespace of data objects unless configured otherwise.
const DefaultNamespace = format.DefaultNamespace

// DataKey returns the key of a data object (1.7). It begins with the id's hexadecimal digits, at least eight, in reverse,
// so that objects made one after the other spread over the store.
//
//	reverse(hex(77)) "/" namespace "/" 77       d4000000/DEFAULT/77
func DataKey(namespace string, id catalog.ObjectID) string {
	return format.DataKey(namespace, id)
}

// ParseDataKey returns the id of a data object's key of the namespace, or an [*UnknownKeyError].
func ParseDataKey(namespace, key string) (catalog.ObjectID, error) {
	return format.ParseDataKey(namespace, key)
}

// ErrCorrupt is returned for bytes that are not what was written.
var ErrCorrupt = format.ErrCorrupt

// ErrLinkRecord is a record with a negative count, which other products write and this one does not support
// (REC-1).
var ErrLinkRecord = format.ErrLinkRecord

// ErrBadCount is a record that covers no rows, or rows beyond the last offset (REC-5).
var ErrBadCount = format.ErrBadCount

// ErrRecordTooLarge is a record whose frame would not fit into a window (FRM-4).
var ErrRecordTooLarge = format.ErrRecordTooLarge

// ErrOrdering is records or blocks that are not in the required order.
var ErrOrdering = format.ErrOrdering

// CorruptError says where an object is corrupt. It matches [ErrCorrupt].
type CorruptError = format.CorruptError

// VersionError is a format version that this code does not know, or does not accept in this place. The bytes are left
// unchanged.
type VersionError = format.VersionError

// UnknownKeyError is a key below a node's prefix that has none of the known forms (KEY-1).
type UnknownKeyError = format.UnknownKeyError

// FrameHeaderSize is the number of bytes in front of a frame's body.
const FrameHeaderSize = format.FrameHeaderSize

// Window is the part of a log's logical space that one WAL object owns, in bytes (WOB-2).
const Window = format.Window

// MaxPayload is the largest payload of a record, in bytes (FRM-4).
const MaxPayload = format.MaxPayload

// Frame is a record in the WAL, or padding of another writer.
type Frame = format.Frame

// FrameLen is the length of a record's frame.
func FrameLen(r Record) int {
	return format.FrameLen(r)
}

// AppendFrame appends the frame of a record to b. Its first byte lies at a logical offset of the log.
func AppendFrame(b []byte, offset int64, r Record) []byte {
	return format.AppendFrame(b, offset, r)
}

// DecodeFrameLen returns the length in bytes of the frame whose header is at the front of b, header included. The rest of
// the frame need not be in b. The header is verified as [DecodeFrame] verifies it.
func DecodeFrameLen(object string, offset int64, b []byte) (int64, error) {
	return format.DecodeFrameLen(object, offset, b)
}

// DecodeFrame decodes the frame at the front of b, which lies at a logical offset of the log, and returns what follows it
// (FRM-1 to FRM-4). Errors carry the logical offset as their position.
func DecodeFrame(object string, offset int64, b []byte) (f Frame, rest []byte, err error) {
	return format.DecodeFrame(object, offset, b)
}

// IndexEntry says where an object holds a run of one stream's records.
type IndexEntry = format.IndexEntry

// Index is the index of a data object: entries in the order of stream and start.
type Index = format.Index

// DecodeIndex decodes a data object's index from its bytes (OBJ-3).
func DecodeIndex(object string, f Footer, b []byte) (Index, error) {
	return format.DecodeIndex(object, f, b)
}

// FooterSize is the number of bytes at the end of an object that say where its index is.
const FooterSize = format.FooterSize

// Footer is the end of a data object or composite.
type Footer = format.Footer

// DecodeFooter decodes the footer of an object of size bytes from its last bytes, of which there may be more than
// [FooterSize] (OBJ-3, CMP-3).
func DecodeFooter(object string, size int64, tail []byte) (Footer, error) {
	return format.DecodeFooter(object, size, tail)
}

// ObjectKind is the kind of an object in a bucket, as its bytes show it. The text is for people.
type ObjectKind = format.ObjectKind

// The kinds of objects.
const (
	UnknownKind     = format.UnknownKind
	WALKind         = format.WALKind
	DataKind        = format.DataKind
	CompositeKind   = format.CompositeKind
	ReservationKind = format.ReservationKind
	RangeIndexKind  = format.RangeIndexKind
)

// KindProbeSize is how many bytes of each end of an object [KindOf] needs.
const KindProbeSize = format.KindProbeSize

// KindOf returns the kind of an object of size bytes from its first and last [KindProbeSize] bytes; a smaller object is
// unknown. Only decoding shows whether it is intact. A data object or composite of another version is a [DataKind]; a
// [RangeIndexKind] is a guess.
func KindOf(size int64, head, tail []byte) ObjectKind {
	return format.KindOf(size, head, tail)
}

// ObjectWriter writes a data object, block by block.
type ObjectWriter = format.ObjectWriter

// NewObjectWriter writes an object to w. A block ends once its payloads reach blockSize bytes (OBJ-2).
func NewObjectWriter(w io.Writer, blockSize int) *ObjectWriter {
	return format.NewObjectWriter(w, blockSize)
}

// DecodeObject decodes a whole data object with all its records. Payloads alias b.
func DecodeObject(object string, b []byte) (Index, []Record, error) {
	return format.DecodeObject(object, b)
}

// StreamRanges is what a range index knows of one stream.
type StreamRanges = format.StreamRanges

// IndexedRange is a range of offsets and the object that holds it.
type IndexedRange = format.IndexedRange

// EncodeRangeIndex returns the bytes of a range index, with the streams in the order given.
func EncodeRangeIndex(streams []StreamRanges) []byte {
	return format.EncodeRangeIndex(streams)
}

// DecodeRangeIndex decodes a whole range index.
func DecodeRangeIndex(object string, b []byte) ([]StreamRanges, error) {
	return format.DecodeRangeIndex(object, b)
}

// RangeIndexKey returns the key of a node's range index.
func RangeIndexKey(namespace string, node catalog.NodeID) string {
	return format.RangeIndexKey(namespace, node)
}

// RecordHeaderSize is the number of bytes in front of a record's payload.
const RecordHeaderSize = format.RecordHeaderSize

// Record is one append of one stream: Count rows from Base on, as bytes that the stream does not interpret.
type Record = format.Record

// Sentinel is the record that carries a trim offset or a fence in the WAL and is skipped by recovery (3.8).
func Sentinel() Record {
	return format.Sentinel()
}

// DecodeRecord decodes the record at the front of b, which lies at a position of an object, and returns what follows it
// (REC-2).
func DecodeRecord(object string, position int64, b []byte) (r Record, rest []byte, err error) {
	return format.DecodeRecord(object, position, b)
}

// ReservationSize is the size of a reservation in bytes.
const ReservationSize = format.ReservationSize

// Reservation says which writer holds a node's log.
type Reservation = format.Reservation

// DecodeReservation decodes a whole reservation. Errors match [ErrCorrupt] or are a [*VersionError].
func DecodeReservation(object string, b []byte) (Reservation, error) {
	return format.DecodeReservation(object, b)
}

// WALPrefix is the key prefix of the WAL objects of one node of one cluster (1.5).
type WALPrefix = format.WALPrefix

// ParseWALPrefix returns the prefix of the log that a key belongs to, of any cluster and node. found is false for keys of
// anything else. A key that names a log but has no valid prefix is found, with an [*UnknownKeyError] (KEY-1).
func ParseWALPrefix(key string) (p WALPrefix, found bool, err error) {
	return format.ParseWALPrefix(key)
}

// WALKey is the parsed form of a WAL object's key.
type WALKey = format.WALKey

// WALHeaderSize is the size of the header that is written, which is the largest.
const WALHeaderSize = format.WALHeaderSize

// WALHeader is the header of a WAL object.
type WALHeader = format.WALHeader

// DecodeWALHeader decodes the header at the front of b, of either version. The object has size bytes; more than
// [WALHeaderSize] of them need not be in b.
func DecodeWALHeader(object string, size int64, b []byte) (WALHeader, error) {
	return format.DecodeWALHeader(object, size, b)
}

// EncodeWALObject returns the object of records from start on, with the frames in the order of the records. BodyLen and
// Version of the header are set.
func EncodeWALObject(h WALHeader, records []Record) []byte {
	return format.EncodeWALObject(h, records)
}

// DecodeWALObject decodes a whole object of version 1. The frames must fill it exactly (WOB-1). Frames alias b.
func DecodeWALObject(object string, b []byte) (WALHeader, []Frame, error) {
	return format.DecodeWALObject(object, b)
}
