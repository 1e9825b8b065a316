package observe

import (
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
)

// Tier observes tiered storage.
func Tier(registry prometheus.Registerer, log *slog.Logger) tier.Events {
	f := factory{registry, "tier"}
	var (
		segments = f.counter("copied_segments_total", "Segments copied to the object store.")
		copied   = f.counter("copied_bytes_total", "Bytes of segments copied to the object store.")
		read     = f.counter("read_bytes_total", "Bytes of tiered segments read from the object store, read-ahead included.")
		deleted  = f.counter("deleted_segments_total", "Tiered segments deleted from the object store.")
		failures = f.counter("failures_total", "Rounds of copying or retention that failed for a partition and will be retried.")
	)
	logged := newRare()
	return tier.Events{
		Copied: func(bytes int64) {
			segments.Inc()
			copied.Add(float64(bytes))
		},
		Read:    func(bytes int64) { read.Add(float64(bytes)) },
		Deleted: func(objects int) { deleted.Add(float64(objects)) },
		LateEpoch: func(partition string, epoch int32, offset int64) {
			log.Warn("a leader epoch began earlier than this replica has recorded, as releases before 0.10.0 could leave it; "+
				"the tiered records stay readable. To repair the replica while the others are in sync, stop this node until another has "+
				"uploaded a segment of the partition, move the partition's directory out of the data directory, and start the node",
				"partition", partition, "leader_epoch", epoch, "offset", offset)
		},
		Failed: func(partition string, err error) {
			failures.Inc()
			if others, ok := logged.allow(); ok {
				log.Warn("tiered storage failed and will retry", "partition", partition, "error", err, "others", others)
			}
		},
	}
}

// TierUsage exports the bytes in the tier and those that wait to be copied.
func TierUsage(registry prometheus.Registerer, usage func() (stored, lag int64)) {
	f := factory{registry, "tier"}
	f.gaugeFunc("stored_bytes", "Bytes in the object store of the tiered partitions that this node leads.", func() float64 {
		stored, _ := usage()
		return float64(stored)
	})
	f.gaugeFunc("copy_lag_bytes", "Bytes of sealed segments that this node has yet to copy. They stay on disk until it has.", func() float64 {
		_, lag := usage()
		return float64(lag)
	})
}
