// Package arrowbatch encodes the record batches of log tablets, and reads Arrow IPC messages from untrusted sources
// within fixed limits.
//
// A batch is a 52-byte little-endian header, a change vector of one byte per row unless the batch is append-only, and
// one encapsulated Arrow IPC record batch message. An attribute says whether a trailer with a [Source] follows, and another whether
// the batch holds a Kafka batch instead of all that: see [WrapKafka]. The magic is 2 if the message has the codec [Planes],
// and 4 with [Packed].
//
//	 0 base_offset       i64     29 schema_id          i16  -+
//	 8 length            i32     31 attributes         u8    |
//	12 magic             u8      32 last_offset_delta  i32   |
//	13 commit_timestamp  i64     36 writer_id          i64   | covered by the CRC-32C
//	21 leader_epoch      i32     44 batch_sequence     i32   |
//	25 crc               u32     48 record_count       i32   |
//	                             52 changes, message        -+
//
// Arrays that this package returns live on the Go heap, so releasing them is optional.
package arrowbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/apache/arrow-go/v18/arrow"
)

// The format and its limits.
const (
	HeaderSize = 52
	Magic      = 1
	// planesMagic takes the place of Magic if the message has the codec Planes, so that earlier releases refuse the batch by its version.
	planesMagic = 2
	// packedMagic does the same for the codec Packed. The CRC does not cover the magic, so no two differ in only one bit.
	packedMagic = 4
	// MaxBytes is the size of the largest batch.
	MaxBytes = 32 << 20
	// MaxDecodedBytes bounds the buffers of one message after decompression.
	MaxDecodedBytes = 256 << 20
	// MaxValues bounds the length of an array, which its size does not: nulls and runs take no space.
	MaxValues = 1 << 28
)

const (
	lengthAt, magicAt, timestampAt, epochAt, crcAt, schemaAt = 8, 12, 13, 21, 25, 29
	attributesAt, deltaAt, writerAt, sequenceAt, rowsAt      = 31, 32, 36, 44, 48

	appendOnly, rowSequenced, hasSource, kafkaBody = 1, 2, 4, 8
)

// Errors to match with [errors.Is].
var (
	ErrCorrupt  = errors.New("corrupt batch")
	ErrTooLarge = errors.New("batch is too large")
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// recoverCorrupt turns a panic into an error. The flatbuffers and Arrow libraries report malformed input by panicking.
func recoverCorrupt(err *error) {
	if r := recover(); r != nil {
		*err = corrupt("malformed Arrow message: %v", r)
	}
}

// The change types of a change vector.
const (
	Append byte = iota
	Insert
	UpdateBefore
	UpdateAfter
	Delete
)

// ChangeName returns the short name of a valid change type.
func ChangeName(change byte) string { return [...]string{"+A", "+I", "-U", "+U", "-D"}[change] }

// Header holds the fields of a batch's header.
type Header struct {
	// BaseOffset, Timestamp (ms since 1970) and LeaderEpoch are set by [Batch.Stamp], and Rows from the message.
	BaseOffset  int64
	Timestamp   int64
	LeaderEpoch int32
	Rows        int32

	SchemaID int16
	// WriterID and Sequence are both -1 for a writer that is not idempotent.
	WriterID int64
	Sequence int32
	// RowSequenced batches use one sequence number per row, as Kafka producers do, instead of one per batch.
	RowSequenced bool
}

// End returns the offset after the last row.
func (h Header) End() int64 { return h.BaseOffset + int64(h.Rows) }

// Batch is one encoded batch. Bytes of unknown origin must pass [Batch.Verify] before any other method is called.
type Batch []byte

// Encode copies rows into a new batch. changes has one change type per row, or is nil for an append-only batch.
func Encode(h Header, rows arrow.RecordBatch, changes []byte, codec Codec) (Batch, error) {
	m, err := NewMessage(rows, codec)
	if err != nil {
		return nil, err
	}
	return Assemble(h, m, changes)
}

// Assemble copies a message into a new batch. It fails with [ErrTooLarge] above [MaxBytes].
func Assemble(h Header, m Message, changes []byte) (Batch, error) {
	w := newWorkspace()
	defer w.release()
	return w.assemble(h, m, changes)
}

func (w *workspace) assemble(h Header, m Message, changes []byte) (Batch, error) {
	if changes != nil && int64(len(changes)) != m.Rows {
		return nil, corrupt("%d change types for %d rows", len(changes), m.Rows)
	}
	header := Batch(w.header[:])
	clear(header)
	header.Stamp(0, 0, -1)
	le.PutUint16(header[schemaAt:], uint16(h.SchemaID))
	if changes == nil {
		header[attributesAt] |= appendOnly
	}
	if h.RowSequenced {
		header[attributesAt] |= rowSequenced
	}
	le.PutUint32(header[deltaAt:], uint32(max(m.Rows-1, 0)))
	le.PutUint64(header[writerAt:], uint64(h.WriterID))
	le.PutUint32(header[sequenceAt:], uint32(h.Sequence))
	le.PutUint32(header[rowsAt:], uint32(m.Rows))
	b, err := w.join(MaxBytes, header, changes, m)
	if err != nil {
		return nil, err
	}
	le.PutUint32(b[crcAt:], crc32.Checksum(b[schemaAt:], castagnoli))
	return b, nil
}

func join(header, changes []byte, m Message) (Batch, error) {
	return joinWithin(MaxBytes, header, changes, m)
}

func joinWithin(limit int, header, changes []byte, m Message) (Batch, error) {
	w := newWorkspace()
	defer w.release()
	return w.join(limit, header, changes, m)
}

func (w *workspace) join(limit int, header, changes []byte, m Message) (Batch, error) {
	w.parts = append(w.parts, header, changes)
	if m.Rows > 0 {
		metadata := m.toStoredForm(w.builder)
		w.frame = appendEncapsulated(w.frame[:0], metadata)
		w.parts = m.appendBody(append(w.parts, w.frame))
	}
	size := 0
	for _, part := range w.parts {
		size += len(part)
	}
	if size > limit {
		return nil, fmt.Errorf("%w: %d rows take %d bytes, the limit is %d", ErrTooLarge, m.Rows, size, limit)
	}
	b := bytes.Join(w.parts, nil)
	le.PutUint32(b[lengthAt:], uint32(size-magicAt))
	b[magicAt] = magicOf(m.Codec)
	return b, nil
}

func magicOf(codec Codec) byte {
	switch codec {
	case Planes:
		return planesMagic
	case Packed:
		return packedMagic
	}
	return Magic
}

// Header decodes the header.
func (b Batch) Header() Header {
	return Header{
		BaseOffset: int64(le.Uint64(b)), Timestamp: int64(le.Uint64(b[timestampAt:])), LeaderEpoch: int32(le.Uint32(b[epochAt:])),
		Rows: int32(le.Uint32(b[rowsAt:])), SchemaID: int16(le.Uint16(b[schemaAt:])), WriterID: int64(le.Uint64(b[writerAt:])),
		Sequence: int32(le.Uint32(b[sequenceAt:])), RowSequenced: b[attributesAt]&rowSequenced != 0,
	}
}

// Stamp overwrites the fields that a tablet assigns. The CRC stays valid.
func (b Batch) Stamp(baseOffset, timestamp int64, leaderEpoch int32) {
	le.PutUint64(b, uint64(baseOffset))
	le.PutUint64(b[timestampAt:], uint64(timestamp))
	le.PutUint32(b[epochAt:], uint32(leaderEpoch))
}

// AppendOnly reports whether the batch has no change vector.
func (b Batch) AppendOnly() bool { return b[attributesAt]&appendOnly != 0 }

// Changes returns the change vector, which aliases b, or nil for an append-only batch.
func (b Batch) Changes() []byte {
	if b.AppendOnly() {
		return nil
	}
	return b[HeaderSize:][:le.Uint32(b[rowsAt:])]
}

// Verify checks the header, the CRC and the change vector. [Batch.Message] checks the rest.
func (b Batch) Verify() error {
	switch {
	case len(b) < HeaderSize:
		return corrupt("%d bytes, the header alone has %d", len(b), HeaderSize)
	case b[magicAt] != Magic && b[magicAt] != planesMagic && b[magicAt] != packedMagic:
		return corrupt("format version %d, this build reads %d, %d and %d", b[magicAt], Magic, planesMagic, packedMagic)
	case int64(le.Uint32(b[lengthAt:])) != int64(len(b)-magicAt):
		return corrupt("length is %d, but %d bytes follow", le.Uint32(b[lengthAt:]), len(b)-magicAt)
	case len(b) > MaxBytes:
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(b), MaxBytes)
	}
	if stored, computed := le.Uint32(b[crcAt:]), b.checksum(); stored != computed {
		return corrupt("stored CRC is %#08x, computed %#08x", stored, computed)
	}
	h, delta := b.Header(), int32(le.Uint32(b[deltaAt:]))
	switch {
	case b[attributesAt]&^(appendOnly|rowSequenced|hasSource|kafkaBody) != 0:
		return corrupt("unknown attributes %#02x", b[attributesAt])
	case h.SchemaID < 0:
		return corrupt("schema id %d", h.SchemaID)
	case h.Rows < 0 || delta != max(h.Rows-1, 0):
		return corrupt("record count %d with last offset delta %d", h.Rows, delta)
	case (h.WriterID < 0 || h.Sequence < 0) && (h.WriterID != -1 || h.Sequence != -1):
		return corrupt("writer id %d with sequence %d", h.WriterID, h.Sequence)
	case h.Rows == 0 && len(b) > HeaderSize:
		return corrupt("a body without rows")
	case b.IsKafka():
		return b.verifyKafka()
	case !b.AppendOnly() && int(h.Rows) > len(b)-HeaderSize:
		return corrupt("truncated change vector")
	}
	for row, change := range b.Changes() {
		if change > Delete {
			return corrupt("unknown change type %d in row %d", change, row)
		}
	}
	_, err := b.encapsulated()
	return err
}

// Message parses the Arrow message of a batch that has rows. Its buffers alias b.
func (b Batch) Message() (Message, error) {
	var m Message
	if err := b.parseInto(&m); err != nil {
		return Message{}, err
	}
	return m, nil
}

// Check is [Message.Check] for the message of a batch that has rows. It allocates nothing.
func (b Batch) Check(schema *arrow.Schema) error {
	w := newWorkspace()
	defer w.release()
	if err := b.parseInto(&w.message); err != nil {
		return err
	}
	return w.message.Check(schema)
}

// DecodeTrusted is [Message.DecodeTrusted] for the message of a batch that has rows.
func (b Batch) DecodeTrusted(schema *arrow.Schema) (arrow.RecordBatch, error) {
	w := newWorkspace()
	defer w.release()
	if err := b.parseInto(&w.message); err != nil {
		return nil, err
	}
	return w.message.DecodeTrusted(schema)
}

func (b Batch) parseInto(m *Message) error {
	if b.IsKafka() {
		return corrupt("a Kafka batch where an Arrow message is expected")
	}
	encapsulated, err := b.encapsulated()
	if err != nil {
		return err
	}
	metadata, body, err := decapsulate(encapsulated)
	if err != nil {
		return err
	}
	err = m.parseContiguous(metadata, body)
	switch {
	case err != nil:
		return err
	case !m.plain():
		return corrupt("not a V5 record batch of plain types")
	case b[magicAt] != magicOf(m.Codec):
		return corrupt("format version %d does not go with the compression of the message", b[magicAt])
	case m.Rows != int64(b.Header().Rows):
		return corrupt("record count is %d, but the message has %d rows", b.Header().Rows, m.Rows)
	}
	return nil
}

// Decode returns the validated rows, which may alias b. schema is the version that the header names.
func (b Batch) Decode(schema *arrow.Schema) (arrow.RecordBatch, error) {
	if b.Header().Rows == 0 {
		return Empty(schema), nil
	}
	m, err := b.Message()
	if err != nil {
		return nil, err
	}
	return m.Decode(schema)
}

// Recompress is [Batch.Compress] for the codecs of Arrow IPC.
func (b Batch) Recompress(codec Codec) (Batch, error) { return b.Compress(nil, codec) }

// Compress verifies a batch that has rows, and returns a copy whose message has another codec. Only the length, the magic and the
// CRC of the header may differ. Only our own codecs need the schema.
func (b Batch) Compress(schema *arrow.Schema, codec Codec) (Batch, error) {
	if err := b.Verify(); err != nil { // a new CRC would hide damage
		return nil, err
	}
	m, err := b.Message()
	if err != nil {
		return nil, err
	}
	if m, err = m.Compress(schema, codec); err != nil {
		return nil, err
	}
	out, err := join(b[:HeaderSize], b.Changes(), m)
	if err != nil {
		return nil, err
	}
	le.PutUint32(out[crcAt:], crc32.Checksum(out[schemaAt:], castagnoli))
	return out.WithSource(b.Source())
}

// Project returns a batch of the columns at the given positions of schema, without decoding or decompressing them.
// The result keeps the original CRC, so it does not pass [Batch.Verify] and cannot be appended.
func (b Batch) Project(schema *arrow.Schema, columns []int) (Batch, error) {
	if b.Header().Rows == 0 {
		return b, nil
	}
	m, err := b.Message()
	if err != nil {
		return nil, err
	}
	if m, err = m.Project(schema, columns); err != nil {
		return nil, err
	}
	header := bytes.Clone(b[:HeaderSize])
	header[attributesAt] &^= hasSource
	return join(header, b.Changes(), m)
}
