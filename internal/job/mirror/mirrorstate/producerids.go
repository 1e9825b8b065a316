package mirrorstate

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const (
	producerIDsKey = "mirror/producer-ids"
	// reservedIDs is more producer ids than a Kafka cluster hands out in its life.
	reservedIDs = 1 << 32
)

// ProducerIDs are the ids from From up to To, which this cluster never hands out. Producers of a source that have one keep their
// state in a promoted topic.
type ProducerIDs struct {
	Record
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// MayCollide reports whether a producer of this cluster may have the id.
func (p *ProducerIDs) MayCollide(id int64) bool { return id < p.From || id >= p.To }

// ReserveProducerIDs returns the reserved ids, which the first call sets aside. There are none if this cluster's ids are above
// Kafka's already, since nothing says which lower ones it has used.
func ReserveProducerIDs(ctx context.Context, log *meta.Log) (*ProducerIDs, error) {
	view := log.View()
	if ids, err := get[ProducerIDs](view, producerIDsKey, ""); ids != nil || err != nil {
		return ids, err
	}
	counted := int64(view.CountedProducerIDs())
	ids := &ProducerIDs{From: counted, To: max(counted, reservedIDs)}
	if ids.From == 1 { // Kafka begins with 0, and this cluster with 1
		ids.From = 0
	}
	// These few commands are one entry. A later call could not tell the range, since it would find the ids raised.
	record := meta.CasKv{Key: producerIDsKey, Value: jobrecord.Encode(ids)}
	if err := log.DoAll(ctx, append(view.InheritIDs(reservedIDs), record)...); err != nil {
		return nil, err
	}
	return get[ProducerIDs](log.View(), producerIDsKey, "")
}
