package kafkalog

import (
	"errors"

	"github.com/tidemark-io/tidemark/batch"
)

// PrepareErasure begins to remove the batches below the log start from the segment that holds the start, which [Log.TrimTo] leaves.
// If that segment is active it is rolled, and if it has no later records it is dropped. Otherwise the job rewrites it, under any
// cleanup policy, and is built and finished like a compaction. Batches that reach the log start do not change.
//
// The job is nil if there is nothing to rewrite. It returns the errors of [Log.Roll], and [ErrInvalidArgument] while another job is out.
func (l *Log) PrepareErasure() (*CompactionJob, error) {
	j, err := l.claimErasure()
	if j == nil {
		return nil, err
	}
	if err := l.awaitSealed(); err != nil {
		j.Abort()
		return nil, err
	}
	return j, nil
}

func (l *Log) claimErasure() (*CompactionJob, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writable(); err != nil {
		return nil, err
	}
	if l.compaction.Load() != nil {
		return nil, errJobOut
	}
	if err := l.settle(); err != nil {
		return nil, err
	}
	v := l.view.Load()
	holder := v.segments[v.find(v.start)]
	deletedBytes, err := holder.positionOf(v.start)
	if err == nil && deletedBytes > 0 && holder == v.active() {
		err = l.rollLocked(l.end.Load())
	}
	if err != nil {
		return nil, err
	}
	if _, err := l.trimLocked(v.start); err != nil {
		return nil, err
	}
	if deletedBytes == 0 || l.view.Load().segments[0] != holder {
		return nil, nil
	}
	j := l.newJob(CompactionOptions{})
	j.deletedBytes = deletedBytes
	return j, nil
}

// positionOf returns where the batch begins that holds or follows an offset, or the size of the segment.
func (s *segment) positionOf(offset int64) (int64, error) {
	if offset <= s.base || s.size.Load() == 0 {
		return 0, nil
	}
	r, err := s.reader()
	if err != nil {
		return 0, err
	}
	defer r.close()
	walk, err := r.walkFrom(offset)
	if err != nil {
		return 0, err
	}
	defer walk.close()
	_, position, _, err := walk.seek(offset)
	return position, err
}

// erase copies the first segment without its deleted batches. It does not read those, since they may have been deleted for being corrupt.
func (c *segmentCleaner) erase() error {
	j := c.job
	first, next := j.view.segments[0], j.view.segments[1].base
	err := c.removeLeftovers()
	if err != nil {
		return err
	}
	if c.aborted, err = j.log.AbortedInRange(j.view.start, next); err != nil {
		return err
	}
	if err := c.begin(j.view.segments[:1], 0); err != nil {
		return err
	}
	if j.deletedBytes == first.size.Load() { // the start lies in a gap, and Open needs a batch to tell which segment is replaced
		err = c.write(batch.RetainEmpty(batch.Header{BaseOffset: j.view.start, LeaderEpoch: -1, MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1}))
	} else {
		err = c.scanFrom(first, j.deletedBytes, &c.readBuf, func(b batch.Batch, _ *batch.Header, _ int64) (bool, error) { return true, c.write(b) })
	}
	if err != nil {
		return err
	}
	if err := c.seal(); err != nil {
		return err
	}
	state := j.log.cleanerState()
	j.result = CompactionResult{CleanBelow: state.cleanBelow, BytesBefore: first.size.Load(), BytesAfter: totalSize(c.group.outputs)}
	j.lastHorizon = state.lastHorizon
	return errors.Join(j.log.allowGaps(j.view.start, 0), j.log.syncDir())
}
