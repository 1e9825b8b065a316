package kvtablet

import (
	"encoding/binary"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// A plain value is a little-endian schema id and then the cells of that version's columns. A stored one may be packed,
// and may have one more cell with the time of its write, which only an expiry reads.
const schemaIDSize = 2

// MaxResultBytes bounds the rows that one lookup returns, or one write replaces.
const MaxResultBytes = 128 << 20

// ErrResultTooLarge is an [arrowbatch.ErrTooLarge] for rows above a call's limit. Clients see it only above [MaxResultBytes].
var ErrResultTooLarge = fmt.Errorf("%w: its keys match more than %d bytes of rows; send fewer at once", arrowbatch.ErrTooLarge, MaxResultBytes)

func startValue(b []byte, schemaID int16) []byte {
	return binary.LittleEndian.AppendUint16(b, uint16(schemaID))
}

// arena copies small slices into few allocations.
type arena struct {
	chunk []byte
	size  int
}

func (a *arena) copy(b []byte) []byte {
	if len(b) > cap(a.chunk)-len(a.chunk) {
		a.chunk = make([]byte, 0, max(len(b), min(a.size, 256<<10)))
	}
	a.chunk, a.size = append(a.chunk, b...), a.size+len(b)
	return a.chunk[len(a.chunk)-len(b) : len(a.chunk) : len(a.chunk)]
}

// rowSet collects stored values as rows of the newest schema.
type rowSet struct {
	arena
	versions  []arrowcast.Version
	newest    arrowcast.Version
	upgrades  map[int16]rowcodec.Converter // from older versions
	values    unpacker
	rows      [][]byte
	nullBytes int // what a decoded row can take beyond its cells
}

// newRowSet must be called after the values' iterator was made, so that it knows their versions.
func newRowSet(versions []arrowcast.Version) *rowSet {
	s := &rowSet{versions: versions, newest: versions[len(versions)-1]}
	for i := range s.newest.Fields {
		s.nullBytes += rowcodec.NullBytes(s.newest.Schema.Field(i).Type)
	}
	return s
}

// upgrade returns a plain value in the newest schema.
func (s *rowSet) upgrade(value []byte) ([]byte, error) {
	id := int16(binary.LittleEndian.Uint16(value))
	if id == s.newest.ID {
		return value, nil
	}
	if s.upgrades == nil {
		s.upgrades = map[int16]rowcodec.Converter{}
	}
	if old := s.versions[id]; s.upgrades[id] == nil {
		s.upgrades[id] = rowcodec.NewRowConverter(old.Schema, s.newest.Schema, arrowcast.MapIDs(old, s.newest))
	}
	out := startValue(make([]byte, 0, len(value)+len(s.newest.Fields)), s.newest.ID)
	out, err := s.upgrades[id](out, value[schemaIDSize:])
	if err != nil {
		return nil, fmt.Errorf("%w: a stored row of schema version %d, column %w", arrowcast.ErrMismatch, id, err)
	}
	return out, nil
}

// addCopy adds a stored value of any version, unless it is a tombstone.
func (s *rowSet) addCopy(value []byte) error {
	if isTombstone(value) {
		return nil
	}
	value, err := s.upgrade(s.values.plain(value))
	if err == nil {
		s.add(s.copy(value))
	}
	return err
}

func (s *rowSet) add(value []byte) { s.rows = append(s.rows, value[schemaIDSize:]) }

func (s *rowSet) bytes() int { return s.size + len(s.rows)*s.nullBytes }

func (s *rowSet) decode() arrow.RecordBatch { return rowcodec.Decode(s.newest.Schema, s.rows) }
