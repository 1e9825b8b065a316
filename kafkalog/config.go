package kafkalog

import (
	"cmp"
	"math"
)

// Policy is a set of clean-up policies, Kafka's cleanup.policy. The zero value is the empty policy: only segments below
// the log start are deleted.
type Policy uint8

const (
	// PolicyDelete removes old segments by time and by size.
	PolicyDelete Policy = 1
	// PolicyCompact keeps the last record of each key.
	PolicyCompact Policy = 2
)

// Has reports whether p contains all of q.
func (p Policy) Has(q Policy) bool { return p&q == q }

// Config is what may be changed on a live log with [Log.SetConfig]. Each operation reads one snapshot of it. Names in
// brackets are Kafka's. Times are milliseconds, sizes are bytes.
//
// Start from [DefaultConfig] or [Log.ConfigSnapshot], and change individual fields: a field that is set to 0 then means 0, such as a
// retention of 0 ms. The zero Config is the same as DefaultConfig.
//
// In any other literal, a limit that is omitted or 0 is no limit. That holds for RetentionMs, RetentionBytes, SegmentBytes, SegmentMs,
// MaxCompactionLagMs and ProducerExpirationMs. SegmentIndexBytes and DeleteRetentionMs get their defaults. A retention without a Policy
// implies PolicyDelete, and [Open] refuses one with PolicyCompact alone. The other fields mean 0: every append is flushed unless both
// FlushMessages and FlushMs are set.
type Config struct {
	// SegmentBytes [segment.bytes] is the maximum size of a segment, up to 2^31-1. A single larger batch is accepted,
	// alone in its segment.
	SegmentBytes int64
	// SegmentMs [segment.ms] is the age, in record time, at which an append starts a new segment.
	SegmentMs int64
	// SegmentJitterMs [segment.jitter.ms] spreads rolls by age: up to this much earlier, drawn for each segment.
	SegmentJitterMs int64
	// SegmentIndexBytes [segment.index.bytes] bounds each index file. A full one starts a new segment. At least 24.
	SegmentIndexBytes int64
	// IndexIntervalBytes [index.interval.bytes] is the distance, in the log file, above which a batch gets an index entry.
	IndexIntervalBytes int64

	// Policy [cleanup.policy] selects what retention removes.
	Policy Policy
	// RetentionMs [retention.ms] is the age above which a segment may be deleted; -1 is no limit.
	RetentionMs int64
	// RetentionBytes [retention.bytes] is the size to retain when older segments are deleted; -1 is no limit.
	RetentionBytes int64
	// FileDeleteDelayMs [file.delete.delay.ms] is how long the files of a dropped segment stay on disk. 0 unlinks
	// immediately.
	FileDeleteDelayMs int64
	// MaxCompactionLagMs [max.compaction.lag.ms] bounds SegmentMs on a compacted log, since only sealed segments are
	// compacted.
	MaxCompactionLagMs int64
	// MinCompactionLagMs [min.compaction.lag.ms] is the age below which a record is not compacted.
	MinCompactionLagMs int64
	// MinCleanableRatio [min.cleanable.dirty.ratio] is the dirty share of the log above which compaction is due.
	MinCleanableRatio float64
	// DeleteRetentionMs [delete.retention.ms] is how long tombstones and markers stay after compaction removed their records.
	DeleteRetentionMs int64

	// ScheduledDelivery makes a batch's largest timestamp the time of its delivery; see [Log.AdvanceDeliveryWatermark].
	// Retention and compaction leave undelivered records alone.
	ScheduledDelivery bool
	// MonotonicSchedule, with ScheduledDelivery, refuses a batch that is due before a stored record.
	MonotonicSchedule bool
	// ClockUncertaintyMs is added to each delivery time, so that a fast clock delivers nothing early.
	ClockUncertaintyMs int64

	// Preallocate [preallocate] reserves disk blocks for the whole active segment. The file's length is not changed.
	Preallocate bool
	// DirectIO writes the active segment past the page cache. Each append then waits for the device, and still needs a sync.
	DirectIO bool
	// DirectMinBytes is the smallest write that DirectIO applies to. Smaller ones go through the page cache and do not wait.
	DirectMinBytes int64
	// TailCacheBytes is how much of the log's end stays in memory for readers under DirectIO. Twice that may be queued.
	TailCacheBytes int64

	// FlushMessages [flush.messages] is how many offsets may be unflushed before an append flushes. With Kafka's
	// default, never.
	FlushMessages int64
	// FlushMs [flush.ms] is how long an append may stay unflushed before the next append or [Log.Maintain] flushes.
	FlushMs int64
	// FlushOnAppend flushes before each append returns.
	FlushOnAppend bool

	// LogAppendTime [message.timestamp.type=LogAppendTime] makes the leader stamp its clock into each batch.
	LogAppendTime bool
	// MaxDecompressedRecord [max.decompressed.message.bytes] bounds the size of one record of a compressed batch that a
	// checked lookup by time or MaxTimestampOffset decodes. 0 is no limit.
	MaxDecompressedRecord int64
	// RemoteStorage [remote.storage.enable] says that an archive may hold offsets below the first local segment, so that
	// the log start is not derived from the files. See [Log.ReportedLogStart].
	RemoteStorage bool
	// StartCheckpointMs [log.flush.start.offset.checkpoint.interval.ms] is how long a log start that retention moved may
	// wait to be written.
	StartCheckpointMs int64
	// ProducerExpirationMs [producer.id.expiration.ms] is the age above which a producer in a snapshot is not loaded.
	ProducerExpirationMs int64

	// isComplete tells a 0 that was set on the defaults from a field that a literal has omitted.
	isComplete bool
}

// DefaultConfig returns Kafka's defaults: segments of 1 GiB or 7 days, 7 days of retention, no fsync unless asked.
func DefaultConfig() Config {
	return Config{
		SegmentBytes:         1 << 30,
		SegmentMs:            7 * 24 * 3600 * 1000,
		SegmentIndexBytes:    10 << 20,
		IndexIntervalBytes:   4096,
		Policy:               PolicyDelete,
		RetentionMs:          7 * 24 * 3600 * 1000,
		RetentionBytes:       -1,
		FileDeleteDelayMs:    60_000,
		MaxCompactionLagMs:   math.MaxInt64,
		MinCleanableRatio:    0.5,
		DeleteRetentionMs:    24 * 3600 * 1000,
		ClockUncertaintyMs:   250,
		TailCacheBytes:       1 << 20,
		FlushMessages:        math.MaxInt64,
		FlushMs:              math.MaxInt64,
		StartCheckpointMs:    60_000,
		ProducerExpirationMs: 24 * 3600 * 1000,
		isComplete:           true,
	}
}

// maxSegmentFile is the largest segment file: positions in the index are int32.
const maxSegmentFile = math.MaxInt32

// normalised returns c with the default for a zero Config and with limits that the format imposes.
func (c Config) normalised() Config {
	if c == (Config{}) {
		c = DefaultConfig()
	}
	if !c.isComplete {
		c = c.withoutOmittedLimits()
	}
	if c.SegmentBytes <= 0 || c.SegmentBytes > maxSegmentFile {
		c.SegmentBytes = maxSegmentFile
	}
	c.SegmentIndexBytes = max(c.SegmentIndexBytes, 24)
	return c
}

// withoutOmittedLimits completes a literal. It leaves the limits on flushing, because raising those would make appends less durable.
func (c Config) withoutOmittedLimits() Config {
	c.RetentionMs = cmp.Or(c.RetentionMs, -1)
	c.RetentionBytes = cmp.Or(c.RetentionBytes, -1)
	if c.Policy == 0 && (c.RetentionMs >= 0 || c.RetentionBytes >= 0) {
		c.Policy = PolicyDelete
	}
	for _, limit := range []*int64{&c.SegmentMs, &c.MaxCompactionLagMs, &c.ProducerExpirationMs} {
		*limit = cmp.Or(*limit, math.MaxInt64)
	}
	defaults := DefaultConfig()
	c.SegmentIndexBytes = cmp.Or(c.SegmentIndexBytes, defaults.SegmentIndexBytes)
	c.DeleteRetentionMs = cmp.Or(c.DeleteRetentionMs, defaults.DeleteRetentionMs) // it is written into batches, for good
	c.isComplete = true
	return c
}

// checkRetention fails if a normalised Config has a retention, other than the default, that its policy ignores.
func (c *Config) checkRetention() error {
	isSet := c.RetentionBytes >= 0 || (c.RetentionMs >= 0 && c.RetentionMs != DefaultConfig().RetentionMs)
	if isSet && !c.Policy.Has(PolicyDelete) {
		return errIgnoredRetention
	}
	return nil
}

// checkLiteral is checkRetention for a Config as the caller gave it. In a literal, no retention is a default.
func (c Config) checkLiteral() error {
	if !c.isComplete && c.Policy == PolicyCompact && (c.RetentionMs > 0 || c.RetentionBytes > 0) {
		return errIgnoredRetention
	}
	return nil
}

var errIgnoredRetention = &ArgumentError{Argument: "Policy", Reason: "ignores the retention: add PolicyDelete, or set the retention to -1"}

// offsetEntries and timeEntries are the capacities of the two indexes.
func (c *Config) offsetEntries() int { return int(c.SegmentIndexBytes / 8) }
func (c *Config) timeEntries() int   { return int(c.SegmentIndexBytes / 12) }

// segmentAge is the age in ms at which a segment rolls, before jitter.
func (c *Config) segmentAge() int64 {
	if c.Policy.Has(PolicyCompact) && c.MaxCompactionLagMs > 0 {
		return min(c.SegmentMs, c.MaxCompactionLagMs)
	}
	return c.SegmentMs
}

// flushesOnAppend reports whether an append may have to fsync.
func (c *Config) flushesOnAppend() bool {
	return c.FlushOnAppend || c.FlushMessages != math.MaxInt64 || c.FlushMs != math.MaxInt64
}
