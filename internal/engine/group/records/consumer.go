package records

import (
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	cg "github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// The records of the consumer protocol. A key is its type, the group and, where shown, one more string. Every value is
// version 0 (int16) and flexible; {n: x} is a tagged field.
//
//	type  key       value
//	   3            epoch int32, {0: hash int64}
//	   4            topics [...]: Kafka 4.0 only, not read
//	   5  member    instance?, rack?, client id, host, topics [string], regex?, rebalance timeout int32, assignor?,
//	                {0: present int8, session timeout int32, protocols [name, metadata bytes]}
//	   6            epoch int32, {0: time int64}
//	   7  member    [topic id, partitions [int32]]
//	   8  member    epoch int32, previous epoch int32, phase int8, assigned, revoking:
//	                each [topic id, partitions [int32], {0: assignment epochs [int32]}]
//	  16  regex     topics [string], metadata version int64, time int64

func isConsumerKind(k cg.Kind) bool {
	return (k >= cg.GroupKind && k <= cg.CurrentKind) || k == cg.RegexKind
}

func hasSecondKey(k cg.Kind) bool {
	return k == cg.MemberKind || k == cg.TargetKind || k == cg.CurrentKind || k == cg.RegexKind
}

func encodeConsumer(r coordinator.ConsumerRecord) (key, value []byte) {
	key = appendString(appendInt16(make([]byte, 0, 6+len(r.Group)+len(r.Key)), int16(r.Kind)), r.Group)
	if hasSecondKey(r.Kind) {
		key = appendString(key, r.Key)
	}
	b := appendInt16(make([]byte, 0, 96), 0)
	var tag []byte
	switch v := r.Value.(type) {
	case nil:
		return key, nil
	case *cg.GroupEpoch:
		b, tag = appendInt32(b, v.Epoch), nonZero(v.TopicsHash)
	case *cg.TargetEpoch:
		b, tag = appendInt32(b, v.Epoch), nonZero(v.AtMs)
	case cg.LegacyTopics:
		b = appendCount(b, 0)
	case *cg.Subscription:
		b = appendOptional(appendOptional(b, v.InstanceID), v.Rack)
		b = appendCompactString(appendCompactString(b, v.ClientID), v.ClientHost)
		b = appendCompactString(appendList(b, v.Topics, appendCompactString), v.Regex)
		b = appendOptional(appendInt32(b, v.RebalanceMs), v.Assignor)
		tag = []byte{0} // an explicit null: Kafka takes a missing field for a classic member
		if c := v.Classic; c != nil {
			tag = appendTag(appendList(appendInt32([]byte{1}, c.SessionMs), c.Protocols, appendProtocol), nil)
		}
	case cg.Target:
		b = appendPartitions(b, v, nil)
	case *cg.Current:
		b = append(appendInt32(appendInt32(b, v.Epoch), v.PreviousEpoch), byte(v.Phase))
		b = appendPartitions(b, v.Assigned.Sorted(), v.Assigned)
		b = appendPartitions(b, v.Revoking.Sorted(), v.Revoking)
	case *cg.Resolved:
		b = appendInt64(appendInt64(appendList(b, v.Topics, appendCompactString), 0), v.AtMs)
	}
	return key, appendTag(b, tag)
}

func appendProtocol(b []byte, p cg.Protocol) []byte {
	return appendTag(appendCompactString(appendCompactString(b, p.Name), string(p.Metadata)), nil)
}

func appendPartitions(b []byte, partitions []cg.Partition, epochs cg.Owned) []byte {
	var topics []byte
	n := 0
	assignor.ByTopic(partitions, func(id [16]byte, indexes []int32) {
		var tag []byte
		if epochs != nil {
			tag = appendList(nil, indexes, func(b []byte, index int32) []byte {
				return appendInt32(b, epochs[cg.Partition{Topic: id, Index: index}])
			})
		}
		topics = appendTag(appendList(append(topics, id[:]...), indexes, appendInt32), tag)
		n++
	})
	return append(appendCount(b, n), topics...)
}

func decodeConsumer(kind cg.Kind, k *reader, value []byte) (coordinator.Record, error) {
	const what = "ConsumerGroup"
	record := coordinator.ConsumerRecord{Group: k.string(), Kind: kind}
	if hasSecondKey(kind) {
		record.Key = k.string()
	}
	if err := k.end(what + " key"); err != nil || value == nil {
		return record, err
	}
	r := &reader{b: value, flexible: true}
	if version := r.int16(); version != 0 {
		return record, &VersionError{Record: what, Found: version}
	}
	tag := func(*reader) {}
	switch kind {
	case cg.GroupKind:
		v := &cg.GroupEpoch{Epoch: r.int32()}
		record.Value, tag = v, func(t *reader) { v.TopicsHash = t.int64() }
	case cg.TargetEpochKind:
		v := &cg.TargetEpoch{Epoch: r.int32()}
		record.Value, tag = v, func(t *reader) { v.AtMs = t.int64() }
	case cg.LegacyTopicKind:
		record.Value = cg.LegacyTopics{}
		return record, nil
	case cg.MemberKind:
		v := &cg.Subscription{
			InstanceID: r.optional(), Rack: r.optional(), ClientID: r.str(), ClientHost: r.str(), Topics: r.nameSet(),
			Regex: r.optional(), RebalanceMs: r.int32(), Assignor: r.optional(),
		}
		record.Value, tag = v, func(t *reader) { v.Classic = decodeClassic(t) }
	case cg.TargetKind:
		record.Value = cg.Target(decodePartitions(r, 0).Sorted())
	case cg.CurrentKind:
		v := &cg.Current{Epoch: r.int32(), PreviousEpoch: r.int32(), Phase: cg.Phase(r.int8())}
		v.Assigned, v.Revoking = decodePartitions(r, max(v.Epoch, 0)), decodePartitions(r, max(v.Epoch, 0))
		record.Value = v
	case cg.RegexKind:
		topics, _, at := r.nameSet(), r.int64(), r.int64()
		record.Value = &cg.Resolved{Topics: topics, AtMs: at}
	}
	r.firstTag(tag)
	return record, r.end(what + " value")
}

func decodeClassic(r *reader) *cg.Classic {
	if r.int8() <= 0 {
		return nil
	}
	c := &cg.Classic{SessionMs: r.int32()}
	for range r.count(3) {
		c.Protocols = append(c.Protocols, cg.Protocol{Name: r.str(), Metadata: r.bytes()})
		r.ignoreTags()
	}
	r.expect(len(c.Protocols) > 0)
	return c
}

// decodePartitions gives the epoch to partitions that were written without one.
func decodePartitions(r *reader, epoch int32) cg.Owned {
	owned := cg.Owned{}
	for range r.count(18) {
		var id [16]byte
		copy(id[:], r.take(len(id)))
		partitions := make([]cg.Partition, r.count(4))
		for i := range partitions {
			partitions[i] = cg.Partition{Topic: id, Index: r.int32()}
			owned[partitions[i]] = epoch
		}
		r.firstTag(func(t *reader) {
			if t.compactLength() == len(partitions) {
				for _, p := range partitions {
					owned[p] = t.int32()
				}
			}
		})
	}
	return owned
}
