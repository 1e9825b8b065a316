package arrowbatch

import (
	"bytes"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

// StreamDecoder decodes the messages of an untrusted IPC stream of any types, dictionaries and views included.
// arrow-go sees each message only after it was checked, decompressed and re-encoded.
type StreamDecoder struct {
	reader *ipc.Reader
	queue  messageQueue
	// dictionaries has the size in bytes of each dictionary, and held their sum plus that of replaced ones still queued.
	dictionaries map[int64]int
	held         int
}

// NewStreamDecoder starts a stream with the flatbuffer of its schema message.
func NewStreamDecoder(metadata []byte) (d *StreamDecoder, err error) {
	defer recoverCorrupt(&err)
	if err := checkSchema(metadata); err != nil {
		return nil, err
	}
	d = &StreamDecoder{dictionaries: map[int64]int{}}
	d.queue.push(metadata, nil)
	if d.reader, err = ipc.NewReaderFromMessageReader(&d.queue, ipc.WithAllocator(boundedAllocator{memory.NewGoAllocator()})); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSchema, err)
	}
	return d, nil
}

// Decapsulate splits an encapsulated IPC message into its flatbuffer and its body, which alias it.
func Decapsulate(message []byte) (metadata, body []byte, err error) { return decapsulate(message) }

// Schema returns the stream's schema.
func (d *StreamDecoder) Schema() *arrow.Schema { return d.reader.Schema() }

// Decode returns the validated rows of the next message, which they may alias, or nil for a dictionary batch.
func (d *StreamDecoder) Decode(m Message) (rows arrow.RecordBatch, err error) {
	defer recoverCorrupt(&err)
	if m.plain() && m.Check(d.Schema()) == nil {
		return m.Decode(d.Schema())
	}
	if m, err = m.Recompress(None); err != nil {
		return nil, err
	}
	metadata := m.Metadata()
	if m.dictionary != nil {
		if !m.dictionary.delta {
			d.dictionaries[m.dictionary.id] = 0
		}
		d.dictionaries[m.dictionary.id] += m.Size()
		d.held += m.Size() + len(metadata)
		if d.held > MaxDecodedBytes || len(d.queue) > tableschema.MaxFields {
			return nil, fmt.Errorf("%w: dictionaries exceed the limit of %d bytes", ErrTooLarge, MaxDecodedBytes)
		}
	}
	d.queue.push(metadata, bytes.Join(m.Body(), nil))
	if m.dictionary != nil {
		return nil, nil
	}
	if !d.reader.Next() {
		return nil, corrupt("%v", d.reader.Err())
	}
	d.held = 0
	for _, size := range d.dictionaries {
		d.held += size
	}
	read := d.reader.RecordBatch()
	columns := make([]arrow.Array, read.NumCols())
	for i, column := range read.Columns() {
		normalize(column.Data().(*array.Data))
		columns[i] = array.MakeFromData(column.Data())
	}
	rows = array.NewRecordBatch(d.Schema(), columns, read.NumRows())
	return rows, validate(rows)
}

// normalize clears unused offsets, and gives null arrays the buffer that arrow-go's validation wants and its reader leaves out.
func normalize(data *array.Data) {
	clearUnusedOffsets(data.DataType(), data.Len(), data.Buffers())
	if data.DataType().ID() == arrow.NULL {
		data.Reset(arrow.Null, data.Len(), []*memory.Buffer{nil}, nil, data.Len(), 0)
	}
	if dictionary, _ := data.Dictionary().(*array.Data); dictionary != nil {
		normalize(dictionary)
	}
	for _, child := range data.Children() {
		normalize(child.(*array.Data))
	}
}

// messageQueue is an [ipc.MessageReader].
type messageQueue []*ipc.Message

func (q *messageQueue) push(metadata, body []byte) {
	*q = append(*q, ipc.NewMessage(memory.NewBufferBytes(metadata), memory.NewBufferBytes(body)))
}

func (q *messageQueue) Message() (*ipc.Message, error) {
	if len(*q) == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	m := (*q)[0]
	(*q)[0], *q = nil, (*q)[1:]
	return m, nil
}

func (*messageQueue) Retain()  {}
func (*messageQueue) Release() {}

// boundedAllocator stops arrow-go from trusting the lengths in a dictionary delta, which it joins before validation.
type boundedAllocator struct{ memory.Allocator }

func (a boundedAllocator) Allocate(size int) []byte { return a.Reallocate(size, nil) }

func (a boundedAllocator) Reallocate(size int, b []byte) []byte {
	if size > MaxDecodedBytes {
		panic(ErrTooLarge)
	}
	return a.Allocator.Reallocate(size, b)
}
