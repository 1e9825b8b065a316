package ingest

import (
	"context"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func checkPlace(place protocol.Place) error {
	numbers := slices.DeleteFunc([]*int64{place.Offset, place.BeforeEnd, place.Timestamp}, func(n *int64) bool { return n == nil })
	given := len(numbers)
	if place.Offsets != nil {
		given++
	}
	if place.Group != "" {
		given++
	}
	if given > 1 || (len(numbers) == 1 && *numbers[0] < 0) {
		return invalid("a place is one of offset, before_end, timestamp, offsets and group, and is not negative")
	}
	return nil
}

// resolve returns the positions at which a definition starts at a place.
func (st *starter) resolve(ctx context.Context, d *definition, topic *meta.Topic, place protocol.Place) ([]position, error) {
	if err := checkPlace(place); err != nil {
		return nil, err
	}
	var known map[int32]position
	var err error
	if place.Offsets != nil {
		known, err = st.unnamedPositions(d, topic, *place.Offsets)
	} else if place.Group != "" {
		known, err = st.groupPositions(ctx, d, place.Group)
	}
	if err != nil {
		return nil, err
	}
	positions := make([]position, topic.Partitions())
	err = eachPartition(topic, func(b protocol.Bucket) (err error) {
		at, isKnown := known[b.Bucket]
		if !isKnown {
			at.Next, err = st.offsetAt(ctx, b, place)
		}
		positions[b.Bucket] = at
		return err
	})
	return positions, err
}

func (st *starter) offsetAt(ctx context.Context, b protocol.Bucket, place protocol.Place) (int64, error) {
	state, err := st.o.Tables.Buckets.BucketState(ctx, b)
	if err != nil {
		return 0, err
	}
	offset := state.LogStart
	switch {
	case place.Timestamp != nil:
		return st.o.Tables.Buckets.OffsetForTimestamp(ctx, b, *place.Timestamp)
	case place.BeforeEnd != nil:
		offset = max(offset, state.HighWatermark-*place.BeforeEnd)
	case place.Offset != nil:
		offset = *place.Offset
	case place.Offsets != nil:
		offset = (*place.Offsets)[b.Bucket]
	}
	if offset < state.LogStart || offset > state.HighWatermark {
		return 0, invalid("partition %d has the offsets %d to %d, not %d", b.Bucket, state.LogStart, state.HighWatermark, offset)
	}
	return offset, nil
}

// unnamedPositions returns where the partitions go on that offsets do not name. A guess would store records twice or never, so
// each must have a position that still holds.
func (st *starter) unnamedPositions(d *definition, topic *meta.Topic, offsets protocol.PartitionOffsets) (map[int32]position, error) {
	for partition := range offsets {
		if partition < 0 || partition >= topic.Partitions() {
			return nil, invalid("topic %q has no partition %d", topic.Name, partition)
		}
	}
	continues := d.Version != 0 && d.TopicID == topic.ID
	var current progress
	if continues {
		var err error
		current, err = st.progresses.of(d)
		if err != nil {
			return nil, err
		}
	}
	positions := map[int32]position{}
	for partition := range topic.Partitions() {
		if _, named := offsets[partition]; named {
			continue
		}
		if !continues || d.Lost[partition] != "" {
			return nil, invalid("partition %d of topic %q needs an offset too", partition, topic.Name)
		}
		positions[partition] = current.position(partition)
	}
	return positions, nil
}

// groupPositions returns what a group has committed for a definition's topic. An offset that retention has passed is kept, so
// that the records which nobody has read are reported as missed.
func (st *starter) groupPositions(ctx context.Context, d *definition, group string) (map[int32]position, error) {
	committed, err := st.committedOffsets(ctx, group)
	if err != nil {
		return nil, err
	}
	positions := map[int32]position{}
	for partition, offset := range committed[d.Topic] {
		if offset.At >= 0 {
			positions[partition] = position{Next: offset.At}
		}
	}
	// A group need not have read each topic of a pattern.
	if len(positions) == 0 && d.Parent == nil {
		return nil, invalid("group %.300q has committed no offset for topic %q", group, d.Topic)
	}
	return positions, nil
}

// committedOffsets asks a group's coordinator, which waits for the offsets of open transactions.
func (st *starter) committedOffsets(ctx context.Context, group string) (kadm.OffsetResponses, error) {
	if err := auth.Authorize(ctx, auth.Describe, auth.Group(group)); err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers("127.0.0.1:1"), // never dialled: it is no node's address, so it stands for this node
		kgo.ClientID(auth.NodeClientID+"ingest"), kgo.DisableClientMetrics(),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return st.o.DialKafka(ctx, address) }),
	)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	committed, err := kadm.NewClient(client).FetchOffsets(kadm.RequireStable(ctx), group)
	if err == nil {
		err = committed.Error()
	}
	if err != nil {
		return nil, tableservice.Errorf(tableservice.Unavailable, "reading the offsets of group %.300q: %v", group, err)
	}
	return committed, nil
}
