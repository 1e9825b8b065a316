package consumergroup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// Classic consumers embed their subscriptions and assignments as bytes, with topics by name.

// decodeSubscription never returns nil for owned: an eager member has revoked everything before it joins.
func (g *Group) decodeSubscription(metadata []byte) (topics []string, owned []Partition, err error) {
	var s kmsg.ConsumerMemberMetadata
	if err = s.ReadFrom(metadata); err != nil && s.Version == 1 {
		// Older Go clients say version 1 and write version 0.
		s = kmsg.ConsumerMemberMetadata{}
		err = s.ReadFrom(append([]byte{0, 0}, metadata[2:]...))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("malformed subscription: %w", err)
	}
	owned = []Partition{}
	for _, t := range s.OwnedPartitions {
		owned = g.appendPartitions(owned, t.Topic, t.Partitions)
	}
	return sortedSet(s.Topics), owned, nil
}

// cooperativeSticky is an assignor whose members read no user data from their assignments. librdkafka still copies that of each
// subscription there.
const cooperativeSticky = "cooperative-sticky"

func (g *Group) decodeAssignment(c ClassicMember) (partitions []Partition, err error) {
	if len(c.Assignment) == 0 {
		return nil, nil
	}
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(c.Assignment); err != nil {
		return nil, fmt.Errorf("malformed assignment: %w", err)
	}
	isOther := func(p Protocol) bool { return p.Name != cooperativeSticky }
	if len(a.UserData) > 0 && slices.ContainsFunc(c.Protocols, isOther) {
		return nil, errors.New("its assignor passes user data, which the server's assignors would drop")
	}
	for _, t := range a.Topics {
		partitions = g.appendPartitions(partitions, t.Topic, t.Partitions)
	}
	return partitions, nil
}

func (g *Group) appendPartitions(partitions []Partition, topic string, indexes []int32) []Partition {
	if t, ok := g.host.Catalog.ByName(topic); ok {
		for _, index := range indexes {
			partitions = append(partitions, Partition{Topic: t.ID, Index: index})
		}
	}
	return partitions
}

// EncodeAssignment returns partitions as classic clients read them. Deleted topics are left out.
func (g *Group) EncodeAssignment(owned Owned) []byte {
	a := kmsg.ConsumerMemberAssignment{UserData: []byte{}} // some clients fail on null
	assignor.ByTopic(owned.Sorted(), func(id [16]byte, indexes []int32) {
		if name, ok := g.host.Catalog.NameOf(id); ok {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: name, Partitions: indexes})
		}
	})
	return a.AppendTo(nil)
}

// EncodeSubscription returns the topics of a member as classic clients read them.
func (g *Group) EncodeSubscription(memberID string) []byte {
	return (&kmsg.ConsumerMemberMetadata{Topics: g.topicsOf(g.members[memberID]), UserData: []byte{}}).AppendTo(nil)
}
