package partition

import (
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// The delivery watermark of a scheduled topic follows from the records and the clock, and is advanced by readers. So a log that
// nobody reads costs nothing, and a follower has no state to take over when it becomes leader.

// maxDeliveryWait bounds how late a waiting reader notices that the clock was set forward.
const maxDeliveryWait = time.Second

// deliveryTimer wakes the readers of a log when its next batch is due. It is not a maintainer task, which may wait behind I/O.
type deliveryTimer struct {
	sync.Mutex
	timer *time.Timer
}

// delivered lowers a read limit to the first record that is not due, and arranges a wake-up for when it is. With an error the
// limit is as far as the log could be read.
func (l *Log) delivered(limit int64) (int64, error) {
	if l.settings.Load().config.DeliveryMode != topicconfig.DeliveryScheduled {
		return limit, nil
	}
	d := &l.delivery
	d.Lock()
	defer d.Unlock()
	due, err := l.backend.AdvanceDeliveryWatermark(l.now())
	if !due.Next.IsZero() {
		wait := min(due.Next.Sub(l.now()), maxDeliveryWait)
		if d.timer == nil {
			d.timer = time.AfterFunc(wait, l.Wake)
		} else {
			d.timer.Reset(wait)
		}
	}
	return min(limit, due.Watermark), err
}

func (l *diskLog) AdvanceDeliveryWatermark(now time.Time) (kafkalog.DeliveryAdvance, error) {
	if l.files() == nil {
		return kafkalog.DeliveryAdvance{Watermark: l.store.LogEnd()}, nil
	}
	due, err := l.files().AdvanceDeliveryWatermark(now)
	if err != nil {
		err = l.front.readError(due.Watermark, err)
	}
	return due, err
}
