package format

import (
	"context"
	"encoding/binary"

	"github.com/tidemark-io/tidemark/objstore"
)

// TrimBlocks returns the blocks of an index entry without the records that end at or below start, and their entry. The
// entry must end above start. The result may alias b.
func TrimBlocks(object string, e IndexEntry, b []byte, start int64) (IndexEntry, []byte, error) {
	records, err := DecodeBlocks(object, e, b)
	if err != nil {
		return e, nil, err
	}
	for records[0].End() <= start {
		records = records[1:]
	}
	if len(records) == int(e.Records) {
		return e, b, nil
	}
	b = AppendBlock(make([]byte, 0, len(b)), records)
	end := e.End()
	e.Start = records[0].Base
	e.Delta, e.Records, e.Size = int32(end-e.Start), int32(len(records)), int32(len(b))
	return e, b, nil
}

// LoadFirstRecordEnd returns the offset behind the first record of an index entry, without reading its payload.
func LoadFirstRecordEnd(ctx context.Context, store objstore.Store, key string, e IndexEntry) (int64, error) {
	var b [BlockHeaderSize + RecordHeaderSize]byte
	s := Source{key, e.Position}
	if int(e.Size) < len(b) {
		return 0, s.Short("block", len(b), int(e.Size))
	}
	if err := store.ReadRange(ctx, key, b[:], e.Position); err != nil {
		return 0, err
	}
	header := b[BlockHeaderSize:]
	first := Record{Base: int64(binary.BigEndian.Uint64(header[17:])), Count: int32(binary.BigEndian.Uint32(header[25:]))}
	if first.Base != e.Start {
		return 0, s.Differs("start of an index entry", e.Start, first.Base)
	}
	return first.End(), nil
}
