package kvtablet

import (
	"encoding/binary"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// packedFlag is set in the schema id of a value whose cells are packed. Only the buffers, Pebble and the row cache hold such values, beside
// plain ones. Tombstones are never packed, nor are rows of the one schema id that would look like them.
const packedFlag = 0x8000

// maxPackedBytes leaves out rows whose size comes from long values, for which packing would only be one more copy.
const maxPackedBytes = 16 << 10

func schemaIDOf(value []byte) int16 { return int16(binary.LittleEndian.Uint16(value) &^ packedFlag) }

func isPacked(value []byte) bool {
	return binary.LittleEndian.Uint16(value)&packedFlag != 0 && !isTombstone(value)
}

// packer packs plain values into memory that it reuses.
type packer struct {
	entries []entry
	values  []byte
}

// pack returns the entries with packed values, which are valid until the next call.
func (p *packer) pack(entries []entry) []entry {
	p.entries = append(p.entries[:0], entries...)
	p.values = p.values[:0]
	for i, e := range entries {
		if e.value == nil || len(e.value) > maxPackedBytes || schemaIDOf(e.value) == packedFlag-1 {
			continue
		}
		start := len(p.values)
		p.values = binary.LittleEndian.AppendUint16(p.values, uint16(schemaIDOf(e.value))|packedFlag)
		p.values = rowcodec.AppendPacked(p.values, e.value[schemaIDSize:])
		if len(p.values)-start < len(e.value) {
			p.entries[i].value = p.values[start:]
		} else {
			p.values = p.values[:start]
		}
	}
	return p.entries
}

var packers = sync.Pool{New: func() any { return &packer{} }}

func (p *packer) release() {
	clear(p.entries)
	packers.Put(p)
}

// unpacker turns stored values into plain ones.
type unpacker struct{ scratch []byte }

// plain returns a value that is valid until the next call, and as long as stored is.
func (u *unpacker) plain(stored []byte) []byte {
	if !isPacked(stored) {
		return stored
	}
	u.scratch = startValue(u.scratch[:0], schemaIDOf(stored))
	u.scratch = rowcodec.AppendUnpacked(u.scratch, stored[schemaIDSize:])
	return u.scratch
}
