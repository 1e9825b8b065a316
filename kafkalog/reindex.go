package kafkalog

import (
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// A sealed segment in which a reader has found an index damaged gets both indexes rebuilt in the background, once each time
// that its log is opened.

// reindexer is the goroutine of an [Env] that does so. Its flags are guarded by the Env's lock.
type reindexer struct {
	wanted, running bool
	ended           sync.WaitGroup
}

// requestReindex has the open logs searched for such segments. It does not wait.
func (e *Env) requestReindex() {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := &e.reindexer
	r.wanted = true
	if !r.running && !e.mu.closed {
		r.running = true
		r.ended.Go(e.reindexLogs)
	}
}

func (e *Env) reindexLogs() {
	for logs := e.logsToReindex(); len(logs) > 0; logs = e.logsToReindex() {
		for _, l := range logs {
			for _, s := range l.damagedSegments() {
				s.rebuildTried.Store(true)
				done, err := l.rebuildIndexes(s)
				if done || (err != nil && l.changeable() == nil && !s.gone.Load()) {
					e.events.IndexRebuilt(IndexRebuiltEvent{Dir: l.dir, Base: s.base, Err: err})
				}
			}
		}
	}
}

// logsToReindex takes the pending request. If it returns no log, the goroutine must end.
func (e *Env) logsToReindex() (logs []*Log) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.reindexer.wanted {
		for l := range e.mu.logs {
			logs = append(logs, l)
		}
	}
	e.reindexer.wanted, e.reindexer.running = false, len(logs) > 0
	return logs
}

// damagedSegments returns the sealed segments that wait for new indexes.
func (l *Log) damagedSegments() (damaged []*segment) {
	segments := l.view.Load().segments
	for _, s := range segments[:len(segments)-1] {
		if (s.indexTold.Load() || s.timesTold.Load()) && !s.rebuildTried.Load() {
			damaged = append(damaged, s)
		}
	}
	return damaged
}

// rebuildIndexes reads the segment without a lock, and then replaces it with one over the same records and new index files. It
// is false if the segment is no longer a sealed one of the log.
func (l *Log) rebuildIndexes(old *segment) (bool, error) {
	points, reached, err := l.indexPoints(old)
	if err != nil {
		return false, err
	}
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return false, err
	}
	// Neither the background flush nor a compaction may go on using the old index files.
	if err := errors.Join(l.stopCompaction(), l.awaitSealed()); err != nil {
		return false, err
	}
	v := l.view.Load()
	i := v.find(old.base)
	if v.segments[i] != old || old == v.active() {
		return false, nil
	}
	// An index that names batches behind the end of the file is the only evidence that they were lost.
	r := segmentReader{segment: old, size: old.size.Load()}
	if err := r.lostBehind(reached, v.segments[i+1].base); err != nil {
		return false, err
	}
	s := l.withEmptyIndexes(old)
	if err := s.writeIndexPoints(points); err != nil {
		_, _ = s.index.File.Close(), s.times.File.Close() // Open removes temporary files
		return false, err
	}
	l.names.changed.Add(1)
	segments := slices.Clone(v.segments)
	segments[i] = s
	l.publish(segments, v.start, v.established)
	_, _ = old.index.File.Close(), old.times.File.Close() // their files are replaced
	return true, nil
}

// indexPoint is the entries of both indexes for one batch.
type indexPoint struct {
	offset index.OffsetEntry // zero for the last point, which has only the segment's largest timestamp
	time   index.TimeEntry
}

// indexPoints walks the headers of a sealed segment, and returns what its indexes should hold and the offset after its last batch.
func (l *Log) indexPoints(s *segment) (points []indexPoint, reached int64, err error) {
	interval := l.config.Load().IndexIntervalBytes
	largest := index.TimeEntry{Timestamp: -1, Offset: -1}
	var position, indexed int64
	reached = s.base
	err = s.headers(s.base, func(h *batch.Header) bool {
		if h.MaxTimestamp > largest.Timestamp {
			largest = index.TimeEntry{Timestamp: h.MaxTimestamp, Offset: h.LastOffset()}
		}
		if position-indexed > interval {
			points = append(points, indexPoint{index.OffsetEntry{Offset: h.LastOffset(), Position: position}, largest})
			indexed = position
		}
		position, reached = position+int64(h.Size()), h.NextOffset()
		return !l.closed.Load()
	})
	return append(points, indexPoint{time: largest}), reached, errors.Join(err, l.open())
}

// withEmptyIndexes returns a segment over the records of a sealed one, with index files under temporary names.
func (l *Log) withEmptyIndexes(old *segment) *segment {
	s := l.env.newSegment(old.base, l.config.Load())
	s.file, s.txns, s.older = old.file, old.txns, old
	s.size.Store(old.size.Load())
	s.openedAt = old.size.Load()
	s.limit.Store(old.limit.Load())
	s.anchor = old.anchor
	name := func(suffix string) string { return logfile.Path(l.dir, s.base, suffix+logfile.TempSuffix) }
	s.index = index.NewOffset(l.env.files.CreateLater(name(logfile.IndexSuffix)), s.base, math.MaxInt)
	s.times = index.NewTime(l.env.files.CreateLater(name(logfile.TimeIndexSuffix)), s.base, math.MaxInt)
	s.needsIndex = true
	s.rebuildTried.Store(true)
	return s
}

// writeIndexPoints fills the empty indexes, syncs them and gives them their final names.
func (s *segment) writeIndexPoints(points []indexPoint) error {
	for _, p := range points {
		if p.offset.Position > 0 {
			if err := s.index.Append(p.offset.Offset, p.offset.Position); err != nil {
				return err
			}
		}
		if p.time.Timestamp >= 0 {
			if err := s.times.MaybeAppend(p.time.Timestamp, p.time.Offset, true); err != nil {
				return err
			}
		}
		s.max.set(p.time.Timestamp, p.time.Offset)
	}
	if err := errors.Join(s.index.Seal(), s.times.Seal(), s.index.Sync(), s.times.Sync()); err != nil {
		return err
	}
	return s.nameIndexes()
}
