package partition

import (
	"context"
	"math"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// ReadAhead is [Log.Read] of at least one batch that also returns batches that are not due. The caller holds those back
// until [Log.DueAt].
func (l *Log) ReadAhead(ctx context.Context, fetch int64, iso Isolation, maxBytes int) (Read, error) {
	r := Read{Offsets: l.Offsets()}
	err := l.unreadable()
	switch o := r.Offsets; {
	case err != nil:
	case fetch < o.LogStart || fetch > o.LogEnd:
		err = &OffsetError{Offset: fetch, Start: o.LogStart, End: o.LogEnd}
	case fetch < o.bound(iso):
		r.Records, r.Aborted, err = l.backend.Read(ctx, fetch, o.bound(iso), iso, maxBytes)
	}
	return r, err
}

// DueAt returns when a batch with the given largest timestamp may be delivered, in ms since 1970: 0 unless delivery is scheduled.
func (l *Log) DueAt(timestamp int64) int64 {
	c := &l.settings.Load().config
	if c.DeliveryMode != topicconfig.DeliveryScheduled {
		return 0
	}
	return min(max(timestamp, 0), math.MaxInt64-c.DeliveryClockUncertaintyMs) + c.DeliveryClockUncertaintyMs
}
