package kafkalog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// The cleaner state of a partition directory, which a log without offset gaps does not have. Big-endian:
//
//	0            8            12           20            28             36       40
//	+------------+------------+------------+-------------+--------------+--------+
//	| "TMCLEANR" | version: 1 | gaps below | clean below | last horizon | CRC-32C|
//	+------------+------------+------------+-------------+--------------+--------+
const (
	cleanerStateFile    = "tidemark.cleaner-state"
	cleanerStateMagic   = "TMCLEANR"
	cleanerStateVersion = 1
	cleanerStateSize    = 40
)

type cleanerState struct {
	gapsBelow   int64 // offsets missing below it were removed or skipped, not lost in a crash
	cleanBelow  int64 // the first dirty offset
	lastHorizon int64 // ms: when all tombstones and markers below cleanBelow may go; 0 if there are none
}

// gapHeadroom is how far beyond a follower's gap further ones are allowed, so that copying a compacted log does not write the
// state for every batch.
const gapHeadroom = 1 << 16

func (s cleanerState) encode() []byte {
	data := binary.BigEndian.AppendUint32([]byte(cleanerStateMagic), cleanerStateVersion)
	for _, n := range []int64{s.gapsBelow, s.cleanBelow, s.lastHorizon} {
		data = binary.BigEndian.AppendUint64(data, uint64(n))
	}
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

func decodeCleanerState(name string, data []byte) (cleanerState, error) {
	be := binary.BigEndian
	end := len(data) - 4
	isIntact := end >= 12 && string(data[:8]) == cleanerStateMagic && be.Uint32(data[end:]) == crc32.Checksum(data[:end], castagnoli)
	if isIntact && be.Uint32(data[8:]) != cleanerStateVersion {
		return cleanerState{}, &UnsupportedVersionError{
			Artifact: "cleaner state", Path: name, Position: 8, Found: int64(be.Uint32(data[8:])), Supported: cleanerStateVersion,
		}
	}
	if !isIntact || len(data) != cleanerStateSize {
		return cleanerState{}, &CorruptionError{Path: name, Reason: "wrong length or checksum"}
	}
	return cleanerState{int64(be.Uint64(data[12:])), int64(be.Uint64(data[20:])), int64(be.Uint64(data[28:]))}, nil
}

func (l *Log) cleanerState() cleanerState {
	l.cleaner.Lock()
	defer l.cleaner.Unlock()
	return l.cleaner.state
}

// updateCleanerState changes the state durably.
func (l *Log) updateCleanerState(change func(*cleanerState)) error {
	l.cleaner.Lock()
	defer l.cleaner.Unlock()
	next := l.cleaner.state
	change(&next)
	if next == l.cleaner.state && !l.cleaner.unsure {
		return nil
	}
	err := logfile.Replace(l.env.fs, path.Join(l.dir, cleanerStateFile), next.encode())
	l.cleaner.unsure = err != nil
	if err == nil {
		l.cleaner.state = next
		l.cleaner.gapsBelow.Store(next.gapsBelow)
	}
	return err
}

// allowGaps records, before the first of them is made, that offsets may be missing below the given one.
func (l *Log) allowGaps(below, headroom int64) error {
	return l.updateCleanerState(func(s *cleanerState) {
		if s.gapsBelow < below {
			s.gapsBelow = below + min(headroom, math.MaxInt64-below)
		}
	})
}

// markDirty records that the offsets from the given one on will hold new records.
func (l *Log) markDirty(from int64) error {
	return l.updateCleanerState(func(s *cleanerState) { s.cleanBelow = min(s.cleanBelow, from) })
}

// readCleanerState loads the state. Without a readable one, a log that Kafka may have compacted can have gaps anywhere.
func (ld *loader) readCleanerState(names []string) error {
	if !slices.Contains(names, cleanerStateFile) {
		ld.unknownGaps = ld.options.Contiguous && ld.config.Policy.Has(PolicyCompact)
		return nil
	}
	name := path.Join(ld.dir, cleanerStateFile)
	data, err := logfile.Read(ld.env.fs, name)
	if err != nil {
		return err
	}
	ld.log.cleaner.state, err = decodeCleanerState(name, data)
	ld.log.cleaner.gapsBelow.Store(ld.log.cleaner.state.gapsBelow)
	if _, corrupt := errors.AsType[*CorruptionError](err); corrupt {
		ld.unknownGaps, ld.log.cleaner.unsure = true, true
		return ld.env.setAside(ld.dir, cleanerStateFile, err)
	}
	return err
}

// settleCleanerState brings the state in line with the recovered log.
func (ld *loader) settleCleanerState() error {
	if active := ld.segments[len(ld.segments)-1]; ld.log.cleaner.state.cleanBelow > active.base {
		return ld.log.markDirty(active.base)
	}
	if ld.unknownGaps && (!ld.young || ld.log.cleaner.unsure) {
		_ = ld.log.allowGaps(ld.end, 0) // a full disk must not fail the open; the next one tries again
	}
	return nil
}
