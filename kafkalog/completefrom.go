package kafkalog

import (
	"encoding/binary"
	"hash/crc32"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// The file of [Log.CompleteFrom], which a replicated log has once it has gaps. Big-endian:
//
//	0            8            12       20       24
//	+------------+------------+--------+--------+
//	| "TMCOMPLT" | version: 1 | offset | CRC-32C|
//	+------------+------------+--------+--------+
//
// It is named like a temporary file, so that an Open which will not keep it current removes it: one of an earlier release, or without
// [Options].Replicated.
const (
	completeFromFile    = "tidemark.complete-from" + logfile.TempSuffix
	completeFromMagic   = "TMCOMPLT"
	completeFromVersion = 1
	completeFromSize    = 24
)

func encodeCompleteFrom(offset int64) []byte {
	data := binary.BigEndian.AppendUint32([]byte(completeFromMagic), completeFromVersion)
	data = binary.BigEndian.AppendUint64(data, uint64(offset))
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// decodeCompleteFrom reports false for a file that is corrupt or of another version.
func decodeCompleteFrom(data []byte) (int64, bool) {
	if len(data) != completeFromSize {
		return 0, false
	}
	offset := int64(binary.BigEndian.Uint64(data[12:]))
	return offset, offset >= 0 && slices.Equal(data, encodeCompleteFrom(offset))
}

// CompleteFrom returns the offset from which the log has every tombstone and transaction marker that was written, and the first
// record of every leader epoch. A replica that ends below it cannot catch up by copying only what follows. It is 0 without
// [Options].Replicated, and does not wait.
func (l *Log) CompleteFrom() int64 { return l.cleaner.completeFrom.Load() }

// CompactedBelow returns the offset below which this log, or one that it was copied from, is known to have been compacted. It waits
// while the state of compaction is being written.
func (l *Log) CompactedBelow() int64 { return max(l.cleanerState().cleanBelow, l.CompleteFrom()) }

// RaiseCompleteFrom durably raises [Log.CompleteFrom]. A follower calls it before it appends batches with gaps; compaction raises it by
// itself. Errors are [ErrClosed], [ErrFenced] and of class [ErrStorage].
func (l *Log) RaiseCompleteFrom(offset int64) error {
	if offset <= l.CompleteFrom() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	return l.updateCompleteFrom(func(old int64) int64 { return max(old, offset) })
}

// KeepDeletions says whether passes that begin from now on keep the tombstones and markers that have expired. It is not durable.
func (l *Log) KeepDeletions(keep bool) { l.cleaner.keepDeletions.Store(keep) }

// RemovesDeletions reports whether the job, which was built, removes a tombstone or marker that has expired.
func (j *CompactionJob) RemovesDeletions() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.removesDeletions
}

// updateCompleteFrom changes the offset durably. It also writes an unchanged one that has no file, or the next Open would have to
// guess it.
func (l *Log) updateCompleteFrom(change func(int64) int64) error {
	l.cleaner.Lock()
	defer l.cleaner.Unlock()
	next := change(l.CompleteFrom())
	if !l.replicated || (next == l.CompleteFrom() && l.cleaner.completeFromStored) {
		return nil
	}
	err := logfile.Replace(l.env.fs, path.Join(l.dir, completeFromFile), encodeCompleteFrom(next))
	l.cleaner.completeFromStored = err == nil
	if err == nil {
		l.cleaner.completeFrom.Store(next)
	}
	return err
}

// limitCompleteFrom keeps the offset within a log that has lost its end.
func (l *Log) limitCompleteFrom(end int64) error {
	if l.CompleteFrom() <= end {
		return nil
	}
	return l.updateCompleteFrom(func(old int64) int64 { return min(old, end) })
}

// settleCompleteFrom loads the offset. Without a readable file, anything may be missing where the log can have gaps. The same goes
// for leader epochs that were rebuilt from the remaining batches.
func (ld *loader) settleCompleteFrom(names []string) error {
	l := ld.log
	if !l.replicated {
		return nil
	}
	var offset int64
	if slices.Contains(names, completeFromFile) {
		data, err := logfile.Read(ld.env.fs, path.Join(ld.dir, completeFromFile))
		if err != nil {
			return err
		}
		if stored, isValid := decodeCompleteFrom(data); isValid {
			offset = stored
			l.cleaner.completeFromStored = true
		}
	}
	if !l.cleaner.completeFromStored || ld.noEpochs {
		state := l.cleaner.state
		offset = max(offset, state.cleanBelow, min(state.gapsBelow, ld.options.HighWatermark, ld.end))
		l.cleaner.completeFromStored = false
	}
	l.cleaner.completeFrom.Store(offset)
	return l.limitCompleteFrom(ld.end)
}
