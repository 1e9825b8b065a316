package datadir

import (
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
)

// ForgetFrom durably removes the partitions from first to end-1 from the checkpoint files, so that a new topic of the same
// name never inherits a deleted topic's offsets.
func (d *Dir) ForgetFrom(topic string, first, end int32) error {
	var gone []logdir.Partition
	for i := first; i < end; i++ {
		gone = append(gone, logdir.Partition{Topic: topic, Index: i})
	}
	return d.Forget(gone)
}

// Forget durably removes partitions from the checkpoint files.
func (d *Dir) Forget(gone []logdir.Partition) error {
	d.Checkpointing.Lock()
	defer d.Checkpointing.Unlock()
	for _, offsets := range []*logdir.Offsets{d.Root.RecoveryPoints(), d.Root.HighWatermarks(), d.Root.LogStarts(), d.Root.PageCached()} {
		if err := offsets.Update(nil, gone...); err != nil {
			return err
		}
	}
	return nil
}

// ForgetWatermarks durably removes the high watermarks of some partitions from the checkpoint.
func (d *Dir) ForgetWatermarks(of []logdir.Partition) error {
	if len(of) == 0 {
		return nil
	}
	d.Checkpointing.Lock()
	defer d.Checkpointing.Unlock()
	return d.Root.HighWatermarks().Update(nil, of...)
}

// Checkpointed returns what the files said about a partition at start, with -1 for values that they did not have.
func (d *Dir) Checkpointed(topic string, index int32) (recovered, watermark, start int64) {
	p := logdir.Partition{Topic: topic, Index: index}
	of := func(entries map[logdir.Partition]int64) int64 {
		if offset, ok := entries[p]; ok {
			return offset
		}
		return -1
	}
	return of(d.recovered), of(d.watermarks), of(d.starts)
}

// PageCached reports whether the checkpointed high watermark of a partition may be above what was flushed.
func (d *Dir) PageCached(topic string, index int32) bool {
	_, cached := d.cached[logdir.Partition{Topic: topic, Index: index}]
	return cached
}
