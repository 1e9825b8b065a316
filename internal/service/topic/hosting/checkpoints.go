package hosting

import (
	"cmp"
	"iter"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Kafka's intervals for the checkpoints of a data directory, where [Config] says nothing.
const (
	RecoveryPointInterval = time.Minute
	LogStartInterval      = time.Minute
	WatermarkInterval     = 5 * time.Second
)

// checkpoints writes the checkpoint files, each at most once in its interval and only after something has moved. No
// acknowledgement depends on them: they make starts quick, and Kafka's tools expect them.
type checkpoints struct {
	all []*checkpoint
}

// checkpoint is one of the files.
type checkpoint struct {
	interval time.Duration
	now      func() time.Time
	write    func() error
	task     *partition.Task
	due      atomic.Bool
}

// newCheckpoints returns the three checkpoints of a data directory, none of them due.
func (s *Set) newCheckpoints() *checkpoints {
	c := &checkpoints{}
	for _, file := range []struct {
		interval time.Duration
		write    func() error
	}{
		{cmp.Or(s.config.RecoveryPointCheckpoint, RecoveryPointInterval), s.writeRecoveryPoints},
		{cmp.Or(s.config.LogStartCheckpoint, LogStartInterval), s.writeLogStarts},
		{cmp.Or(s.config.HighWatermarkCheckpoint, WatermarkInterval), s.writeWatermarks},
	} {
		c.all = append(c.all, s.newCheckpoint(file.interval, file.write))
	}
	return c
}

func (s *Set) writeRecoveryPoints() error {
	s.data.Checkpointing.Lock()
	defer s.data.Checkpointing.Unlock()
	points := offsetsByPartition{}
	for p, c := range s.checkpointed() {
		points[p] = c.RecoveryPoint
	}
	return s.writeCheckpoint(s.data.Root.RecoveryPoints(), points)
}

func (s *Set) writeLogStarts() error {
	s.data.Checkpointing.Lock()
	defer s.data.Checkpointing.Unlock()
	starts := offsetsByPartition{}
	for p, c := range s.checkpointed() {
		if c.Trimmed {
			starts[p] = c.LogStart
		}
	}
	return s.writeCheckpoint(s.data.Root.LogStarts(), starts)
}

// writeWatermarks writes high watermarks, and marks those that prove nothing because their logs follow the page cache, which
// may be configured otherwise at the next start. At any moment all such watermarks must be marked, so marks are added before
// the watermarks are written, and removed after.
func (s *Set) writeWatermarks() error {
	s.data.Checkpointing.Lock()
	defer s.data.Checkpointing.Unlock()
	watermarks, cached := offsetsByPartition{}, offsetsByPartition{}
	for p, c := range s.checkpointed() {
		watermarks[p] = c.HighWatermark
		if c.PageCached {
			cached[p] = 0
		}
	}
	if err := s.data.Root.PageCached().Update(cached); err != nil {
		return err
	}
	if err := s.writeCheckpoint(s.data.Root.HighWatermarks(), watermarks); err != nil {
		return err
	}
	return s.writeCheckpoint(s.data.Root.PageCached(), cached)
}

func (s *Set) newCheckpoint(interval time.Duration, write func() error) *checkpoint {
	c := &checkpoint{interval: interval, now: s.env.Now, write: write}
	c.task = s.maintainer.NewTask(func(now time.Time) time.Time {
		c.due.Store(false)
		if s.CheckStillThere() != nil || s.unverified.Load() {
			return time.Time{}
		}
		if err := write(); err != nil {
			s.env.Metrics.CheckpointFailures.Inc()
			s.env.Log.Warn("a checkpoint could not be written and will be retried", "error", err)
			c.due.Store(true)
			return now.Add(interval)
		}
		return time.Time{}
	})
	return c
}

// moved reports that the offsets of some log have moved. It costs three loads when the files are already due.
func (c *checkpoints) moved() {
	for _, file := range c.all {
		if !file.due.Load() && !file.due.Swap(true) {
			file.task.Due(file.now().Add(file.interval))
		}
	}
}

// stop ends the tasks and waits for the one that is running.
func (c *checkpoints) stop() {
	for _, file := range c.all {
		file.task.Stop()
	}
}

// offsetsByPartition is the content of one of the files.
type offsetsByPartition = map[logdir.Partition]int64

// checkpointed yields the values to checkpoint of the open logs.
func (s *Set) checkpointed() iter.Seq2[logdir.Partition, partition.Checkpoint] {
	return func(yield func(logdir.Partition, partition.Checkpoint) bool) {
		for l := range s.partitions.all() {
			if !yield(logdir.Partition{Topic: l.Topic(), Index: l.Index()}, l.Checkpoint()) {
				return
			}
		}
	}
}

// writeCheckpoint brings one file up to date: open logs get their current values, logs that could not be opened keep the
// file's values, and everything else is dropped. The caller holds checkpointing.
func (s *Set) writeCheckpoint(offsets *logdir.Offsets, set offsetsByPartition) error {
	written, err := offsets.Load()
	if err != nil {
		return err
	}
	unopened := s.partitions.unopened()
	var gone []logdir.Partition
	for p := range written {
		if _, here := set[p]; !here && !unopened[p] {
			gone = append(gone, p)
		}
	}
	return offsets.Update(set, gone...)
}
