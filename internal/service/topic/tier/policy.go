package tier

import (
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// limits bound a log by age and size. A negative one is no limit.
type limits struct{ ms, bytes int64 }

// policy is a topic's tiering settings, with the values that refer to other settings resolved.
type policy struct{ total, local, copyLag limits }

func policyOf(c topicconfig.Config) policy {
	p := policy{total: limits{c.RetentionMs, c.RetentionBytes}}
	p.local = limits{c.LocalRetentionMs, c.LocalRetentionBytes}.inherit(-2, p.total)
	p.copyLag = limits{c.RemoteCopyLagMs, c.RemoteCopyLagBytes}.inherit(-1, p.local)
	if p.copyLag.ms < 0 && p.copyLag.bytes < 0 { // there is no local retention to wait for
		p.copyLag = limits{}
	}
	if !c.CleanupPolicy.Deletes() {
		p.total = limits{-1, -1}
	}
	return p
}

func (l limits) inherit(marker int64, from limits) limits {
	if l.ms == marker {
		l.ms = from.ms
	}
	if l.bytes == marker {
		l.bytes = from.bytes
	}
	return l
}

// span is a local or remote segment, as retention sees it.
type span struct{ end, bytes, timestamp int64 }

// exceeded returns the end of the oldest spans that the limits do not keep, or 0. The log has size bytes in all.
func (l limits) exceeded(spans []span, size, nowMs int64, hold kafkalog.Hold) (end int64) {
	for _, s := range spans {
		size -= s.bytes
		tooLarge := hold.SizeLimit(l.bytes) >= 0 && size >= l.bytes
		tooOld := l.ms >= 0 && nowMs-s.timestamp >= l.ms && !hold.Keeps(s.end, size)
		if !tooLarge && !tooOld {
			break
		}
		end = s.end
	}
	return end
}

// localSpans counts a segment with timestamps in the future from its last write, so that it does not fill the disk.
func localSpans(segments []kafkalog.SegmentExport, nowMs int64) []span {
	spans := make([]span, len(segments))
	for i, s := range segments {
		spans[i] = span{s.LastOffset + 1, s.Size, localTimestamp(s.MaxTimestamp, s.LastModified, nowMs)}
	}
	return spans
}

func localTimestamp(maxTimestamp, modified, nowMs int64) int64 {
	if maxTimestamp > nowMs {
		return min(modified, nowMs)
	}
	return maxTimestamp
}
