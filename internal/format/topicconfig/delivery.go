package topicconfig

import (
	"fmt"
)

// DeliveryMode is a value of delivery.mode: when consumers see a record.
type DeliveryMode string

const (
	// DeliveryImmediate shows a record once it is committed.
	DeliveryImmediate DeliveryMode = "immediate"
	// DeliveryScheduled also waits for the record's timestamp.
	DeliveryScheduled DeliveryMode = "scheduled"
)

func deliverySettings() []setting {
	return []setting{
		choiceSetting("delivery.mode", func(c *Config) *DeliveryMode { return &c.DeliveryMode }, DeliveryImmediate,
			[]DeliveryMode{DeliveryImmediate, DeliveryScheduled},
			"With scheduled, consumers see a record only from its timestamp on, and still in offset order."),
		longSetting("delivery.clock.uncertainty.ms", func(c *Config) *int64 { return &c.DeliveryClockUncertaintyMs }, 250, between(0, day),
			"With delivery.mode=scheduled, how far the server's clock may be ahead. It is added to every delivery time."),
		longSetting("delivery.max.delay.ms", func(c *Config) *int64 { return &c.DeliveryMaxDelayMs }, 7*day, atLeast(-1),
			"With delivery.mode=scheduled, how far ahead a record may be scheduled; -1 is no limit. It replaces "+
				"message.timestamp.after.max.ms."),
		boolSetting("delivery.schedule.monotonic", func(c *Config) *bool { return &c.DeliveryScheduleMonotonic }, false,
			"With delivery.mode=scheduled, refuses a batch that is due before one in its partition, behind which it would wait."),
	}
}

func deliveryConflicts(c *Config) (out []error) {
	refuse := func(conflict bool, name, why string) {
		if conflict && c.DeliveryMode == DeliveryScheduled {
			out = append(out, &ConflictError{
				Names:  []string{"delivery.mode", name},
				Reason: fmt.Sprintf("delivery.mode=scheduled cannot be combined with %s=%s: %s", name, c.Value(name), why),
			})
		}
	}
	refuse(c.CleanupPolicy.Compacts(), "cleanup.policy", "compaction removes records that were promised")
	refuse(c.MessageTimestampType == LogAppendTime, "message.timestamp.type", "it overwrites the delivery time")
	refuse(c.RemoteStorageEnable, "remote.storage.enable", "scheduled records stay on local disk")
	refuse(c.Storage == StorageChangelog, "tidemark.storage", "changes are delivered at once")
	return out
}
