package kafkalog

import (
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// A gap between two segments does not prove a loss, and neither does an index without a segment, which a crash can leave. An
// index within such a gap does, unless the log itself may have removed those offsets or never flushed them.

// missingSegment returns the name of a segment that has gone from the gap of offsets from first up to next, where the following
// segment begins. It returns "" if there is no evidence of one. names are the files in the directory.
func missingSegment(fsys vfs.FS, dir string, names []string, first, next int64) string {
	mayHaveGaps := slices.Contains(names, cleanerStateFile)
	wasFlushed := slices.Contains(names, logfile.Name(next, logfile.SnapshotSuffix))
	if mayHaveGaps || !wasFlushed {
		return ""
	}
	if start, _, err := readLogStart(fsys, dir); err == nil && start >= next {
		return ""
	}
	for _, name := range names {
		base, ok := logfile.ParseOffset(name)
		if !ok || !logfile.IsIndexName(name) || base < first || base >= next {
			continue
		}
		segment := logfile.Name(base, logfile.LogSuffix)
		if !slices.Contains(names, segment) {
			return segment
		}
	}
	return ""
}

// reportMissingSegment quarantines an index without a segment, if it shows that records are lost.
func (ld *loader) reportMissingSegment(index string, base int64, names []string) error {
	following := slices.IndexFunc(ld.segments, func(s *segment) bool { return s.base > base })
	if following < 1 {
		return nil
	}
	previous, next := ld.segments[following-1], ld.segments[following].base
	end, err := previous.walkEnd(0, previous.base)
	if err != nil {
		return ignoreUnusable(err) // recovery or a read reports the corruption
	}
	if end > base || missingSegment(ld.env.fs, ld.dir, names, base, next) == "" {
		return nil
	}
	reason := fmt.Errorf("%w: %s; offsets %d to %d are lost unless it is restored from a copy",
		logerr.ErrSegmentMissing, logfile.Name(base, logfile.LogSuffix), end, next-1)
	return ld.env.setAside(ld.dir, index, reason)
}
