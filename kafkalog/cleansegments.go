package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/compact"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// cleanerIOBytes is the size of the cleaner's reads and writes. It fits a core's L2 cache.
	cleanerIOBytes = 256 << 10
	// cleanerSyncBytes bounds the cleaner's unsynced output, which the syncs of appends queue behind.
	cleanerSyncBytes = 8 << 20
	// maxMergedBytes bounds a merge, however large segments may be.
	maxMergedBytes = 1 << 30
)

// replacement is the cleaned segments that will replace adjacent ones. There are several outputs if the batches that remain do not
// fit into one segment: a delete horizon makes timestamp deltas longer, and SegmentBytes may have been lowered.
type replacement struct {
	inputs, outputs []*segment
}

// segmentCleaner does the I/O of a build.
type segmentCleaner struct {
	ctx  context.Context
	job  *CompactionJob
	pass *compact.Pass

	readBuf  []byte
	writeBuf []byte
	group    *replacement // nil while the current group is unchanged
	out      *segment     // its last output
	end      int64        // the offset after the last batch of out
	aborted  []AbortedTxn // whose markers are not in a sealed output yet
}

func (c *segmentCleaner) run() error {
	j := c.job
	if err := c.removeLeftovers(); err != nil {
		return err
	}
	segments := j.view.segments
	for i := j.view.find(j.rules.From); segments[i].base < c.pass.End; i++ {
		err := c.scan(segments[i], &c.readBuf, func(b batch.Batch, h *batch.Header, _ int64) (bool, error) {
			more, err := c.pass.Index(b, h)
			return more, batchError(h, err)
		})
		if err != nil {
			return err
		}
	}
	c.pass.EndIndexing()
	for segments[0].base < c.pass.End {
		n := c.groupSize(segments)
		if err := c.clean(segments[:n]); err != nil {
			return err
		}
		segments = segments[n:]
	}
	j.result.CleanBelow, j.lastHorizon = c.pass.End, c.pass.LastHorizon
	j.removesDeletions = c.pass.ExpiredBelow > 0
	if err := j.log.updateCompleteFrom(func(old int64) int64 { return max(old, c.pass.ExpiredBelow) }); err != nil {
		return err
	}
	if err := j.log.allowGaps(segments[0].base, 0); err != nil {
		return err
	}
	return j.log.syncDir()
}

// removeLeftovers deletes what an aborted pass could not: Open would take it for a part of this pass and undo a swap halfway.
func (c *segmentCleaner) removeLeftovers() error {
	ld := loader{env: c.job.log.env, dir: c.job.log.dir}
	names, err := ld.list()
	for _, name := range names {
		if strings.HasSuffix(name, logfile.CleanedSuffix) {
			err = errors.Join(err, ld.remove(name))
		}
	}
	return err
}

func batchError(h *batch.Header, err error) error {
	if err == nil {
		return nil
	}
	return &BatchError{Offset: h.BaseOffset, Err: err}
}

// groupSize returns how many of the segments are merged into one.
func (c *segmentCleaner) groupSize(segments []*segment) int {
	conf := c.job.config
	indexable := int64(conf.timeEntries()) * max(conf.IndexIntervalBytes, batch.HeaderSize)
	room := min(conf.SegmentBytes, maxMergedBytes, indexable) - segments[0].size.Load()
	n := 1
	for ; segments[n].base < c.pass.End && !segments[0].overflows(segments[n+1].base-1); n++ {
		room -= segments[n].size.Load()
		if room < 0 {
			break
		}
	}
	return n
}

// clean filters a group into its outputs. A single segment in which nothing changes is not rewritten, unless it is too large.
func (c *segmentCleaner) clean(group []*segment) error {
	size := totalSize(group)
	c.group, c.aborted = nil, nil
	left := size
	for _, s := range group {
		err := c.scan(s, &c.readBuf, func(b batch.Batch, h *batch.Header, position int64) (bool, error) {
			// The last header stays: the last output's last offset tells Open which segments are replaced.
			left -= int64(len(b))
			kept, err := c.pass.Filter(b, h, left == 0)
			if errors.Is(err, compact.ErrWrongAborts) {
				return false, &CorruptionError{Path: s.txns.File.Path(), Reason: fmt.Sprintf("%v at offset %d", err, h.BaseOffset)}
			}
			if err != nil {
				return false, batchError(h, err)
			}
			if kept.Aborted != nil {
				c.aborted = append(c.aborted, *kept.Aborted)
			}
			if c.group == nil && (kept.Changed || len(group) > 1 || !c.fits(b, position)) {
				err = c.begin(group, position)
			}
			if err == nil && c.group != nil && kept.Batch != nil {
				err = c.write(kept.Batch)
			}
			return true, err
		})
		if err != nil {
			return err
		}
	}
	c.job.result.BytesBefore += size
	if c.group != nil {
		if err := c.seal(); err != nil {
			return err
		}
		size = totalSize(c.group.outputs)
	}
	c.job.result.BytesAfter += size
	return nil
}

func totalSize(segments []*segment) (size int64) {
	for _, s := range segments {
		size += s.size.Load()
	}
	return size
}

// fits reports whether a batch may stand at a position of a segment. The first one always may.
func (c *segmentCleaner) fits(b batch.Batch, position int64) bool {
	return position == 0 || position+int64(len(b)) <= min(c.job.config.SegmentBytes, maxSegmentFile)
}

// begin starts the first output with the unchanged first bytes of the group.
func (c *segmentCleaner) begin(group []*segment, unchanged int64) error {
	c.group = &replacement{inputs: group}
	c.job.replacements = append(c.job.replacements, c.group)
	c.addOutput(group[0].base)
	if unchanged == 0 {
		return nil
	}
	return c.scan(group[0], new([]byte), func(b batch.Batch, _ *batch.Header, position int64) (bool, error) {
		return position+int64(len(b)) < unchanged, c.write(b)
	})
}

func (c *segmentCleaner) addOutput(base int64) {
	l := c.job.log
	name := func(suffix string) string { return logfile.Path(l.dir, base, suffix+logfile.CleanedSuffix) }
	s := l.env.newSegment(base, c.job.config)
	s.file = l.env.files.CreateLater(name(logfile.LogSuffix))
	s.index = index.NewOffset(l.env.files.CreateLater(name(logfile.IndexSuffix)), base, math.MaxInt)
	s.times = index.NewTime(l.env.files.CreateLater(name(logfile.TimeIndexSuffix)), base, math.MaxInt)
	s.txns = index.NewTxn(l.env.files.Open(name(logfile.TxnIndexSuffix), vfs.ReadWrite), base)
	s.max.set(-1, -1)
	c.out = s
	c.group.outputs = append(c.group.outputs, s)
}

func (c *segmentCleaner) write(b batch.Batch) error {
	h, position := b.Header(), c.out.size.Load()+int64(len(c.writeBuf))
	if !c.fits(b, position) {
		if err := c.seal(); err != nil {
			return err
		}
		c.addOutput(c.end)
		position = 0
	}
	if err := c.out.indexBatch(&h, position, c.job.config.IndexIntervalBytes); err != nil {
		return err
	}
	c.end = h.NextOffset()
	c.writeBuf = append(c.writeBuf, b...)
	if len(c.writeBuf) < cleanerIOBytes {
		return nil
	}
	return c.flush()
}

func (c *segmentCleaner) flush() error {
	if err := c.throttle(len(c.writeBuf)); err != nil {
		return err
	}
	s := c.out
	file, err := s.file.Acquire()
	if err != nil {
		return err
	}
	defer s.file.Release()
	s.file.OweSync()
	position, n := s.size.Load(), int64(len(c.writeBuf))
	if _, err := file.WriteAt(c.writeBuf, position); err != nil {
		return &IOError{Op: "write", Path: s.file.Path(), Err: err}
	}
	c.writeBuf = c.writeBuf[:0]
	if s.size.Add(n)/cleanerSyncBytes > position/cleanerSyncBytes {
		return s.syncRecords()
	}
	return s.file.WriteBack(position, n)
}

// seal completes the output and syncs it. It keeps the age of the last input, which retention falls back on.
func (c *segmentCleaner) seal() error {
	s := c.out
	for len(c.aborted) > 0 && c.aborted[0].LastOffset < c.end {
		if err := s.txns.Append(c.aborted[0]); err != nil {
			return err
		}
		c.aborted = c.aborted[1:]
	}
	modified, err := c.group.inputs[len(c.group.inputs)-1].modified()
	if err := errors.Join(err, c.flush(), s.seal()); err != nil {
		return err
	}
	if err := s.env.fs.Chtimes(s.file.Path(), time.UnixMilli(modified)); err != nil {
		return &IOError{Op: "set the time of", Path: s.file.Path(), Err: err}
	}
	s.openedAt, s.recordsEnd = s.size.Load(), c.end
	return errors.Join(s.syncRecords(), s.syncIndexes())
}

func (c *segmentCleaner) throttle(bytes int) error {
	if err := c.ctx.Err(); err != nil || c.job.options.Throttle == nil {
		return err
	}
	return c.job.options.Throttle(c.ctx, bytes)
}

// scan calls visit with each batch of a sealed segment until it returns false. Checksums are verified, or a rebuilt batch would
// hide corruption under a new one. buf is reused between calls.
func (c *segmentCleaner) scan(s *segment, buf *[]byte, visit func(b batch.Batch, h *batch.Header, position int64) (bool, error)) error {
	return c.scanFrom(s, 0, buf, visit)
}

// scanFrom is scan from the position of a batch on.
func (c *segmentCleaner) scanFrom(s *segment, position int64, buf *[]byte, visit func(b batch.Batch, h *batch.Header, position int64) (bool, error)) error {
	r, err := s.reader()
	if err != nil {
		return err
	}
	defer r.close()
	var ahead []byte // the bytes from position on that have been read
	fill := func(need int) error {
		if len(ahead) >= need {
			return nil
		}
		n := int(min(int64(max(need, cleanerIOBytes)), r.size-position))
		if n > len(*buf) {
			*buf = make([]byte, n)
		}
		have := copy(*buf, ahead)
		ahead = (*buf)[:n]
		if err := c.throttle(n - have); err != nil {
			return err
		}
		return r.readAt(ahead[have:], position+int64(have))
	}
	least, next := s.base, c.job.view.segments[c.job.view.find(s.base)+1].base
	var h batch.Header
	for position < r.size {
		if err := fill(batch.HeaderSize); err != nil {
			return err
		}
		switch h, err = decodeHeader(ahead, r.size-position); {
		case err != nil:
			return r.corrupt(position, err.Error(), "", "")
		case h.BaseOffset < least || h.LastOffset() >= next || s.anchor.check(&h, position+int64(h.Size())) != nil:
			return r.corrupt(position, "offsets out of order", "", "")
		}
		if err := fill(h.Size()); err != nil {
			return err
		}
		b := batch.Batch(ahead[:h.Size()])
		if err := r.verifyAt(b, position); err != nil {
			return err
		}
		if h.Magic != batch.Magic {
			return batchError(&h, &batch.MagicError{Magic: h.Magic})
		}
		if more, err := visit(b, &h, position); err != nil || !more {
			return err
		}
		position, ahead, least = position+int64(len(b)), ahead[len(b):], h.NextOffset()
	}
	return r.lostBehind(least, next)
}
