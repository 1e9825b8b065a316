package registry

import (
	"encoding/binary"
	"math"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// Derived ids lie above those that any registry has counted, and leave a billion for a registry that imports them and counts on.
const (
	firstDerivedID = 100_000_000
	derivedIDs     = 900_000_000
)

// newID returns the id of a schema that is new here. A new cluster counts from 1. Later, records may have ids that this state has
// never seen, so the id is derived from the digest: a lost schema gets its id back, and another one gets it only by a chance of one
// in 900 million. 31 bits are too few to go by the clock.
func (r *Registry) newID(s *State, digest uuid.UUID) (int32, error) {
	if r.log.View().MayLackIDs() {
		return s.derivedID(digest), nil
	}
	if s.lastID == math.MaxInt32 {
		return 0, wire.Errorf(wire.NotPermitted, "the largest schema id is taken")
	}
	return s.lastID + 1, nil
}

func (s *State) derivedID(digest uuid.UUID) int32 {
	id := firstDerivedID + int32(binary.BigEndian.Uint64(digest[:])%derivedIDs)
	for s.schemas[id] != nil {
		id++
	}
	return id
}
