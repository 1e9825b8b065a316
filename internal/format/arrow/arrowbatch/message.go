package arrowbatch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	flatbuffers "github.com/google/flatbuffers/go"
)

// maxMetadataBytes bounds the flatbuffer of a message.
const maxMetadataBytes = 4 << 20

// Message is an Arrow IPC record batch, taken apart into buffers that are neither decoded nor copied.
type Message struct {
	Rows  int64
	Codec Codec

	version    int16
	nodes      []node
	buffers    [][]byte
	variadic   []int64     // data buffers of each view array
	dictionary *dictionary // set for a dictionary batch
}

type node struct{ length, nulls int64 }

type dictionary struct {
	id    int64
	delta bool
}

func (m Message) plain() bool {
	return m.version == metadataV5 && m.dictionary == nil && len(m.variadic) == 0
}

// NewMessage encodes rows of plain types. Without compression the message aliases their buffers.
func NewMessage(rows arrow.RecordBatch, codec Codec) (m Message, err error) {
	defer recoverCorrupt(&err)
	if m, isShort := shortMessage(rows); isShort {
		if err := m.checkLimits(); err != nil {
			return Message{}, err
		}
		return m.Compress(rows.Schema(), codec)
	}
	payload, err := ipc.GetRecordBatchPayload(copyUnions(rows))
	if err != nil {
		return Message{}, err
	}
	defer payload.Release()
	var body bodyParts
	if err := payload.SerializeBody(&body); err != nil {
		return Message{}, err
	}
	err = m.parse(payload.Meta().Bytes(), body.size, body.buffer)
	if err != nil {
		return Message{}, err
	}
	return m.Compress(rows.Schema(), codec)
}

// bodyParts collects the buffers of a payload by their offset; arrow-go writes each with one call.
type bodyParts struct {
	offsets []int64
	parts   [][]byte
	size    int64
}

func (p *bodyParts) Write(b []byte) (int, error) {
	if len(b) > 0 {
		p.offsets = append(p.offsets, p.size)
		p.parts = append(p.parts, b)
		p.size += int64(len(b))
	}
	return len(b), nil
}

func (p *bodyParts) buffer(offset, length int64) []byte {
	if length == 0 {
		return nil
	}
	i, _ := slices.BinarySearch(p.offsets, offset)
	return p.parts[i][:length]
}

// ParseMessage checks that the buffers of a message lie inside its body, which they alias, and that they decompress
// to at most [MaxDecodedBytes].
func ParseMessage(metadata, body []byte) (m Message, err error) {
	m, err = ParseMessageOrPlanes(metadata, body)
	if m.Codec.IsOwn() {
		return Message{}, corrupt("unknown compression %d", codecNumbers[m.Codec])
	}
	return m, err
}

// ParseMessageOrPlanes is [ParseMessage] that also takes the codecs [Planes] and [Packed]. The caller must not pass those on to an Arrow library.
func ParseMessageOrPlanes(metadata, body []byte) (m Message, err error) {
	err = m.parseContiguous(metadata, body)
	return m, err
}

func (m *Message) parseContiguous(metadata, body []byte) error {
	return m.parse(metadata, int64(len(body)), func(offset, length int64) []byte { return body[offset:][:length:length] })
}

// parse replaces m, and reuses its lists of nodes and buffers.
func (m *Message) parse(metadata []byte, bodySize int64, buffer func(offset, length int64) []byte) (err error) {
	defer recoverCorrupt(&err)
	*m = Message{nodes: m.nodes[:0], buffers: m.buffers[:0]}
	if len(metadata) > maxMetadataBytes {
		return fmt.Errorf("%w: %d bytes of message metadata, the limit is %d", ErrTooLarge, len(metadata), maxMetadataBytes)
	}
	root := rootTable(metadata)
	m.version = root.GetInt16Slot(slot(messageVersion), 0)
	if m.version != metadataV4 && m.version != metadataV5 {
		return corrupt("Arrow metadata version V%d is not supported", m.version+1)
	}
	// Some Flight clients leave out the padding after the last buffer.
	if declared := root.GetInt64Slot(slot(messageBodyLength), 0); (declared+7)&^7 != (bodySize+7)&^7 {
		return corrupt("the message declares a body of %d bytes and has %d", declared, bodySize)
	}
	batch := root.child(messageHeader)
	switch kind := root.GetByteSlot(slot(messageHeaderType), 0); kind {
	case headerBatch:
	case headerDictionary:
		m.dictionary = &dictionary{batch.GetInt64Slot(slot(dictionaryID), 0), batch.GetBoolSlot(slot(dictionaryIsDelta), false)}
		batch = batch.child(dictionaryData)
	default:
		return corrupt("Arrow message of type %d where a record batch is expected", kind)
	}
	if c := batch.child(batchCompression); c != nil {
		number := c.GetByteSlot(slot(compressionCodec), 0)
		codec := slices.Index(codecNumbers[LZ4:], number)
		if codec < 0 || c.GetByteSlot(slot(compressionMethod), 0) != 0 {
			return corrupt("unknown compression %d", number)
		}
		m.Codec = LZ4 + Codec(codec)
	}
	m.Rows = batch.GetInt64Slot(slot(batchLength), 0)
	nodes, buffers := batch.vector(batchNodes, 16), batch.vector(batchBuffers, 16)
	m.nodes, m.buffers = slices.Grow(m.nodes, len(nodes)/16), slices.Grow(m.buffers, len(buffers)/16)
	for v := range slices.Chunk(nodes, 16) {
		m.nodes = append(m.nodes, node{int64(le.Uint64(v)), int64(le.Uint64(v[8:]))})
	}
	for v := range slices.Chunk(buffers, 16) {
		offset, length := int64(le.Uint64(v)), int64(le.Uint64(v[8:]))
		if length == 0 {
			offset = 0
		}
		if offset < 0 || length < 0 || length > bodySize-offset {
			return corrupt("a buffer of %d bytes at %d is outside the body of %d", length, offset, bodySize)
		}
		m.buffers = append(m.buffers, buffer(offset, length))
	}
	for v := range slices.Chunk(batch.vector(batchVariadic, 8), 8) {
		if le.Uint64(v) > uint64(len(m.buffers)) {
			return corrupt("a view array has more buffers than the message")
		}
		m.variadic = append(m.variadic, int64(le.Uint64(v)))
	}
	return m.checkLimits()
}

func (m Message) checkLimits() error {
	longest := uint64(m.Rows)
	for _, n := range m.nodes {
		if n.nulls < 0 || n.nulls > n.length {
			return corrupt("an array of %d values has %d nulls", n.length, n.nulls)
		}
		longest = max(longest, uint64(n.length))
	}
	if longest > MaxValues {
		return fmt.Errorf("%w: an array of %d values, the limit is %d", ErrTooLarge, longest, MaxValues)
	}
	left := int64(MaxDecodedBytes)
	for _, b := range m.buffers {
		size := m.Codec.decodedSize(b)
		if size < 0 {
			return corrupt("a compressed buffer has no valid length")
		}
		left -= size
		if left < 0 {
			return fmt.Errorf("%w: more than the limit of %d bytes uncompressed", ErrTooLarge, MaxDecodedBytes)
		}
	}
	return nil
}

// Size returns the length of the body in bytes.
func (m Message) Size() (n int) {
	for _, b := range m.buffers {
		n += len(b) + len(padding(len(b)))
	}
	return n
}

// Body returns the parts whose concatenation is the message body. They must not be changed.
func (m Message) Body() [][]byte { return m.appendBody(make([][]byte, 0, len(m.buffers))) }

func (m Message) appendBody(parts [][]byte) [][]byte {
	for _, b := range m.buffers {
		if len(b) > 0 {
			parts = append(parts, b)
		}
		if pad := padding(len(b)); len(pad) > 0 {
			parts = append(parts, pad)
		}
	}
	return parts
}

// Metadata returns the flatbuffer that describes [Message.Body].
func (m Message) Metadata() []byte {
	return m.buildMetadata(flatbuffers.NewBuilder(160 + 16*(len(m.nodes)+len(m.buffers))))
}

// buildMetadata takes an empty builder, whose memory the result has.
func (m Message) buildMetadata(b *flatbuffers.Builder) []byte {
	b.StartVector(16, len(m.nodes), 8)
	for _, n := range slices.Backward(m.nodes) {
		b.PlaceInt64(n.nulls)
		b.PlaceInt64(n.length)
	}
	nodes := b.EndVector(len(m.nodes))
	b.StartVector(16, len(m.buffers), 8)
	offset := m.Size()
	for _, buffer := range slices.Backward(m.buffers) {
		offset -= len(buffer) + len(padding(len(buffer)))
		b.PlaceInt64(int64(len(buffer)))
		b.PlaceInt64(int64(offset))
	}
	buffers := b.EndVector(len(m.buffers))
	var compression, variadic flatbuffers.UOffsetT
	if m.Codec != None {
		b.StartObject(2)
		b.PrependByteSlot(compressionCodec, codecNumbers[m.Codec], 0)
		compression = b.EndObject()
	}
	if len(m.variadic) > 0 {
		b.StartVector(8, len(m.variadic), 8)
		for _, n := range slices.Backward(m.variadic) {
			b.PlaceInt64(n)
		}
		variadic = b.EndVector(len(m.variadic))
	}
	b.StartObject(5)
	b.PrependInt64Slot(batchLength, m.Rows, 0)
	b.PrependUOffsetTSlot(batchNodes, nodes, 0)
	b.PrependUOffsetTSlot(batchBuffers, buffers, 0)
	b.PrependUOffsetTSlot(batchCompression, compression, 0)
	b.PrependUOffsetTSlot(batchVariadic, variadic, 0)
	header, kind := b.EndObject(), byte(headerBatch)
	if m.dictionary != nil {
		b.StartObject(3)
		b.PrependInt64Slot(dictionaryID, m.dictionary.id, 0)
		b.PrependUOffsetTSlot(dictionaryData, header, 0)
		b.PrependBoolSlot(dictionaryIsDelta, m.dictionary.delta, false)
		header, kind = b.EndObject(), headerDictionary
	}
	b.StartObject(4)
	b.PrependInt16Slot(messageVersion, m.version, 0)
	b.PrependByteSlot(messageHeaderType, kind, 0)
	b.PrependUOffsetTSlot(messageHeader, header, 0)
	b.PrependInt64Slot(messageBodyLength, int64(m.Size()), 0)
	b.Finish(b.EndObject())
	return b.FinishedBytes()
}

// Split encodes rows as uncompressed messages of about maxBytes and at most maxRows rows each. A single row may be
// larger than maxBytes.
func Split(rows arrow.RecordBatch, maxBytes int, maxRows int64) ([]Message, error) {
	if rows.NumRows() == 0 {
		return nil, nil
	}
	m, err := NewMessage(rows, None)
	n := rows.NumRows()
	pieces := max(int64((m.Size()+maxBytes-1)/maxBytes), (n+maxRows-1)/maxRows)
	switch {
	case errors.Is(err, ErrTooLarge) && n > 1:
		pieces = 2
	case err != nil:
		return nil, err
	case pieces == 1 || n == 1:
		return []Message{m}, nil
	}
	var messages []Message
	for i := range pieces {
		slice := rows.NewSlice(n*i/pieces, n*(i+1)/pieces)
		more, err := Split(slice, maxBytes, maxRows)
		slice.Release()
		if err != nil {
			return nil, err
		}
		messages = append(messages, more...)
	}
	return messages, nil
}

// DecodedSize returns the length of the buffers after decompression.
func (m Message) DecodedSize() (n int64) {
	for _, b := range m.buffers {
		n += m.Codec.decodedSize(b)
	}
	return n
}

// IsMostlyNull reports whether zstd would save nearly all of a message, since a null takes as much space as a value. Readers that do not
// take our own codecs would be sent all those nulls.
func (m Message) IsMostlyNull() bool {
	var cells, values int64
	for _, n := range m.nodes {
		cells += n.length
		values += n.length - n.nulls
	}
	return AreMostlyNull(m.Rows, cells, values)
}

// AreMostlyNull is [Message.IsMostlyNull] for rows that have so many cells, and values in those.
func AreMostlyNull(rows, cells, values int64) bool {
	const minRows, cellsPerValue = 64, 8
	return rows >= minRows && values*cellsPerValue <= cells
}
