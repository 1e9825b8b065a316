package logfile

import (
	"path"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// The files of one partition directory. The number in front of a segment file's suffix is the segment's base offset,
// that of a snapshot the offset up to which it is complete: 20 decimal digits, zero padded.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	SnapshotSuffix  = ".snapshot"
)

// Endings that follow the full name of a file that is not, or not yet, part of the log.
const (
	// DeletedSuffix marks a file that left the log and waits to be unlinked.
	DeletedSuffix = ".deleted"
	// CleanedSuffix marks a replacement that is being written and is worth nothing.
	CleanedSuffix = ".cleaned"
	// SwapSuffix marks a complete replacement that waits for its final name.
	SwapSuffix = ".swap"
	// TempSuffix marks the new side of an atomic replace.
	TempSuffix = ".tmp"
)

// The checkpoint files of a partition directory.
const (
	EpochFileName    = "leader-epoch-checkpoint"
	LogStartFileName = "log-start-offset-checkpoint"
)

// offsetDigits is the length of every number in a file name; the largest int64 has 19.
const offsetDigits = 20

// Name returns the name of the file with the given suffix at the given offset, which is not negative.
func Name(offset int64, suffix string) string {
	var buf [offsetDigits + 16]byte
	for i := offsetDigits - 1; i >= 0; i-- {
		buf[i] = byte('0' + offset%10)
		offset /= 10
	}
	return string(append(buf[:offsetDigits], suffix...))
}

// Path is fileName below dir.
func Path(dir string, offset int64, suffix string) string {
	return path.Join(dir, Name(offset, suffix))
}

// ParseOffset reads the number in front of the first dot of a file name. Only the form that fileName writes counts:
// a name that two programs would map to different files must not be taken for either.
func ParseOffset(name string) (int64, bool) {
	stem, _, found := strings.Cut(name, ".")
	if !found || len(stem) != offsetDigits {
		return 0, false
	}
	if stem[0] == '+' || stem[0] == '-' {
		return 0, false
	}
	offset, err := strconv.ParseInt(stem, 10, 64)
	return offset, err == nil
}

// ParseLogName returns the base offset in the name of a `.log` file. It fails with a [*SegmentNameError] when there is
// none: the bytes in such a file may be records, so it is never ignored.
func ParseLogName(name string) (int64, error) {
	offset, ok := ParseOffset(name)
	if !ok || name != Name(offset, LogSuffix) {
		return 0, &logerr.SegmentNameError{Name: name}
	}
	return offset, nil
}

// ParseSnapshotName returns the offset in the name of a snapshot file; any other name is false.
func ParseSnapshotName(name string) (int64, bool) {
	offset, ok := ParseOffset(name)
	return offset, ok && name == Name(offset, SnapshotSuffix)
}

// IsLogName reports whether the name is that of a segment's record file.
func IsLogName(name string) bool { return strings.HasSuffix(name, LogSuffix) }

// IsIndexName reports whether the name is that of one of a segment's indexes.
func IsIndexName(name string) bool {
	return strings.HasSuffix(name, IndexSuffix) || strings.HasSuffix(name, TimeIndexSuffix) ||
		strings.HasSuffix(name, TxnIndexSuffix)
}
