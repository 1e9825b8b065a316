package meta

import (
	"strconv"
	"time"
)

// A copy of the metadata that is put back cannot be told from the metadata itself. So the ids that clients and records keep do not
// rely on a counter alone. docs/developing/protocol.md lists them.

const (
	// inheritedKey exists once records have come here without the metadata that numbered their schemas and tables.
	inheritedKey = "ids/inherited"
	// countedProducersKey has the result of [State.CountedProducerIDs], in decimal.
	countedProducersKey = "ids/counted-producers"

	// producerIDsPerMs is far more than a cluster hands out, and keeps ids below 2^47 until the year 2248.
	producerIDsPerMs = 16
)

// MayLackIDs reports whether ids may be in use that this state does not know. That is ruled out only until a node first starts again,
// since every restore is followed by a start.
func (s *State) MayLackIDs() bool {
	for n := range s.Nodes() {
		if n.Epoch > 1 {
			return true
		}
	}
	_, isInherited := s.Get(inheritedKey)
	return isInherited
}

// CountedProducerIDs returns the id below which producers of this cluster may have been numbered from 1 on, as Kafka's are. The ids
// between it and those of [State.PassProducerIDs] were never used here.
func (s *State) CountedProducerIDs() uint64 {
	pair, _ := s.Get(countedProducersKey)
	if counted, err := strconv.ParseUint(string(pair.Value), 10, 64); err == nil {
		return counted
	}
	return s.nextProducerID
}

// FirstProducerIDAt returns the lowest id with which a block that is taken at a time begins.
func FirstProducerIDAt(now time.Time) uint64 {
	const latestMs = maxProducerID / 2 / producerIDsPerMs // a clock that is centuries ahead must not use up the ids
	return uint64(min(max(now.UnixMilli(), 0), latestMs)) * producerIDsPerMs
}

// PassProducerIDs returns the commands that raise the next producer id above all that any copy of this state has handed out before now.
func (s *State) PassProducerIDs(now time.Time) []Command {
	return []Command{
		PutKvIfAbsent{Key: countedProducersKey, Value: strconv.AppendUint(nil, s.CountedProducerIDs(), 10)},
		RaiseProducerIDs{Next: FirstProducerIDAt(now)},
	}
}

// InheritIDs returns the commands with which this cluster takes over records that other metadata has numbered. Their producers have
// ids below nextProducerID.
func (s *State) InheritIDs(nextProducerID uint64) []Command {
	return []Command{
		PutKv{Key: inheritedKey, Value: []byte("true")},
		PutKv{Key: countedProducersKey, Value: strconv.AppendUint(nil, max(s.CountedProducerIDs(), nextProducerID), 10)},
		RaiseProducerIDs{Next: nextProducerID},
	}
}

// nextTableID goes by the clock once the counter cannot be trusted, so that a client of a lost table never reaches a new one. Tables of
// one second get consecutive ids, because captures store the offsets of neighbouring ids together.
func (s *State) nextTableID() TableID {
	if s.level < LevelRelease0110 || !s.MayLackIDs() {
		return s.lastTable + 1
	}
	return max(s.lastTable+1, TableID(max(s.clockMs, 0)/1000*1000))
}
