package objecttopic

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// deliverySteps is how many batches that are due are passed one by one before the rest is searched.
const deliverySteps = 8

// delivery is the delivery watermark of a scheduled topic. It is not stored: a new leader finds it by the batches' ceilings.
type delivery struct {
	sync.Mutex
	scheduled bool
	watermark int64
	blocked   bool  // a batch waits at the watermark
	timestamp int64 // its largest timestamp
}

// SetConfig notes when a schedule begins. The watermark then stays where readers have seen it. Other settings are read from the log.
func (b *tabletBackend) SetConfig(c topicconfig.Config) {
	d := &b.delivery
	d.Lock()
	defer d.Unlock()
	scheduled := c.DeliveryMode == topicconfig.DeliveryScheduled
	if scheduled && !d.scheduled {
		d.watermark = b.tablet.HighWatermark()
		d.blocked = false
	}
	d.scheduled = scheduled
}

// AdvanceDeliveryWatermark is [kafkalog.Log.AdvanceDeliveryWatermark]. It reads only if a batch may have become due while a later
// one has not.
func (b *tabletBackend) AdvanceDeliveryWatermark(now time.Time) (kafkalog.DeliveryAdvance, error) {
	d := &b.delivery
	d.Lock()
	defer d.Unlock()
	end := b.tablet.HighWatermark()
	if !d.scheduled {
		return kafkalog.DeliveryAdvance{Watermark: end}, nil
	}
	due := now.UnixMilli() - b.log.Config().DeliveryClockUncertaintyMs
	if ceiling, known := b.tablet.Ceiling(); known && ceiling <= due {
		d.watermark = end
		d.blocked = false
	}
	err := b.advance(end, due)
	if d.blocked {
		return kafkalog.DeliveryAdvance{Watermark: d.watermark, Next: time.UnixMilli(b.log.DueAt(d.timestamp))}, nil
	}
	return kafkalog.DeliveryAdvance{Watermark: d.watermark}, b.translate("read", err)
}

// advance moves the watermark to the first batch before end with a timestamp above due. The delivery lock is held.
func (b *tabletBackend) advance(end, due int64) error {
	d := &b.delivery
	if d.blocked && d.timestamp > due && d.watermark >= b.tablet.LogStart() {
		return nil
	}
	d.blocked = false
	for steps := 1; ; steps++ {
		d.watermark = max(d.watermark, b.tablet.LogStart())
		if d.watermark >= end {
			return nil
		}
		err := b.passBatch(end, due, steps >= deliverySteps)
		if d.blocked || (err != nil && !errors.Is(err, logtablet.ErrOffsetOutOfRange)) { // otherwise a trim overtook it
			return err
		}
	}
}

// passBatch moves the watermark past one batch, or blocks it there. With search it also passes all that ceilings show to be due.
func (b *tabletBackend) passBatch(end, due int64, search bool) error {
	d := &b.delivery
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	stored, ceiling, err := b.probe(ctx, d.watermark)
	if err != nil {
		return err
	}
	if ceiling > due {
		records, err := b.kafkaBatch(ctx, nil, stored)
		if err != nil {
			return err
		}
		if records != nil && records.MaxTimestamp() > due {
			d.blocked = true
			d.timestamp = records.MaxTimestamp()
			d.watermark = max(d.watermark, records.BaseOffset())
			return nil
		}
	}
	d.watermark = stored.Header().End()
	if !search || ceiling > due {
		return nil
	}
	found, err := b.searchCeiling(ctx, d.watermark, end, due+1)
	if err == nil {
		d.watermark = found
	}
	return err
}
