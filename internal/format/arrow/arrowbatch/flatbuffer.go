package arrowbatch

import flatbuffers "github.com/google/flatbuffers/go"

// Field numbers and enumerations of Arrow's Message.fbs and Schema.fbs. arrow-go keeps its generated accessors internal.
const (
	messageVersion, messageHeaderType, messageHeader, messageBodyLength, messageMetadata = 0, 1, 2, 3, 4
	batchLength, batchNodes, batchBuffers, batchCompression, batchVariadic               = 0, 1, 2, 3, 4
	dictionaryID, dictionaryData, dictionaryIsDelta                                      = 0, 1, 2
	compressionCodec, compressionMethod                                                  = 0, 1
	schemaEndianness, schemaFields, schemaMetadata                                       = 0, 1, 2
	fieldName, fieldTypeKind, fieldType, fieldChildren, fieldMetadata                    = 0, 2, 3, 5, 6
	pairKey, pairValue                                                                   = 0, 1
	unionTypeIDs, timestampZone                                                          = 1, 1

	headerSchema, headerDictionary, headerBatch = 1, 2, 3
	kindTimestamp, kindUnion                    = 10, 14
	metadataV4, metadataV5                      = 3, 4

	continuation = 0xFFFFFFFF
)

// codecNumbers has the value of compressionCodec for each codec but None. Our own are far from those that Arrow assigns.
var codecNumbers = [...]byte{LZ4: 0, Zstd: 1, Planes: 127, Packed: 126}

// table is a flatbuffer table. Its methods panic on an offset outside the buffer.
type table struct{ flatbuffers.Table }

func rootTable(b []byte) *table {
	return &table{flatbuffers.Table{Bytes: b[:len(b):len(b)], Pos: flatbuffers.GetUOffsetT(b)}}
}

func slot(field int) flatbuffers.VOffsetT { return flatbuffers.VOffsetT(4 + 2*field) }

func (t *table) offset(field int) flatbuffers.UOffsetT {
	return flatbuffers.UOffsetT(t.Offset(slot(field)))
}

func (t *table) follow(at flatbuffers.UOffsetT) *table {
	return &table{flatbuffers.Table{Bytes: t.Bytes, Pos: t.Indirect(at)}}
}

// child returns the table in a field, or nil.
func (t *table) child(field int) *table {
	if o := t.offset(field); o != 0 {
		return t.follow(t.Pos + o)
	}
	return nil
}

// vector returns the bytes of a vector or string.
func (t *table) vector(field, itemSize int) []byte {
	if o := t.offset(field); o != 0 {
		return t.Bytes[t.Vector(o):][:t.VectorLen(o)*itemSize]
	}
	return nil
}

// each calls visit for the tables of a vector until it fails.
func (t *table) each(field int, visit func(*table) error) error {
	for at, n := 0, len(t.vector(field, 4)); at < n; at += 4 {
		if err := visit(t.follow(t.Vector(t.offset(field)) + flatbuffers.UOffsetT(at))); err != nil {
			return err
		}
	}
	return nil
}

var zeros [8]byte

func padding(n int) []byte { return zeros[:-n&7] }

// encapsulate frames message metadata as in an IPC stream.
func encapsulate(metadata []byte) []byte {
	return appendEncapsulated(make([]byte, 0, 16+len(metadata)), metadata)
}

func appendEncapsulated(b, metadata []byte) []byte {
	pad := padding(len(metadata))
	b = le.AppendUint32(b, continuation)
	b = le.AppendUint32(b, uint32(len(metadata)+len(pad)))
	return append(append(b, metadata...), pad...)
}

func decapsulate(b []byte) (metadata, rest []byte, err error) {
	if len(b) < 8 || le.Uint32(b) != continuation || int64(le.Uint32(b[4:])) > int64(len(b)-8) {
		return nil, nil, corrupt("not an encapsulated Arrow IPC message")
	}
	end := 8 + int(le.Uint32(b[4:]))
	return b[8:end], b[end:], nil
}
