package answers

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// openTransaction starts a producer and adds partition 0 of "enlisted" and the group "enlisted", without recording it.
func (r *recorder) openTransaction(id string) (producer int64) {
	r.until("there is no transaction coordinator", func() bool {
		r.ask(&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: id, CoordinatorType: 1})
		resp := r.ask(&kmsg.InitProducerIDRequest{Version: 2, TransactionalID: &id, TransactionTimeoutMillis: 600_000}).(*kmsg.InitProducerIDResponse)
		producer = resp.ProducerID
		return resp.ErrorCode == 0
	})
	r.ask(addingPartitions(id, producer, 0, 0))
	r.ask(&kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: producer, Group: "enlisted"})
	return producer
}

// addingPartitions adds partitions up to version 3, and verifies them in later ones.
func addingPartitions(id string, producer int64, epoch int16, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "enlisted", Partitions: partitions}},
		Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch, VerifyOnly: true,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "enlisted", Partitions: partitions}},
		}},
	}
}

func (r *recorder) transactions(said spoke) {
	topic, producer := r.goldenTopic("enlisted", 2), r.openTransaction("x")
	said.each(r, 24, func(v int16) {
		r.say(v, addingPartitions("x", producer, 0, 0))
		r.say(v, addingPartitions("x", producer, 7, 0))
		r.say(v, addingPartitions("nobody", producer, 0, 0))
		if v < 4 {
			r.say(v, addingPartitions("x", producer, 0, 1, 9))
		} else if v > 4 {
			r.say(v, addingPartitions("x", producer, 0, 0, 1))
		}
	})
	said.each(r, 25, func(v int16) {
		for epoch := range int16(2) {
			r.say(v, &kmsg.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: producer, ProducerEpoch: epoch, Group: "enlisted"})
		}
	})
	said.each(r, 28, func(v int16) {
		req := &kmsg.TxnOffsetCommitRequest{
			TransactionalID: "x", ProducerID: producer, Group: "enlisted", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic: "enlisted", TopicID: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}, {Partition: 9}},
			}},
		}
		r.say(v, req)
		req.Group, req.Generation, req.MemberID = "not-enlisted", 3, "nobody"
		r.say(v, req)
		req.ProducerEpoch = 7
		r.say(v, req)
	})
	said.each(r, 65, func(v int16) { r.say(v, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x", "nobody"}}) })
	said.each(r, 66, func(v int16) {
		r.say(v, &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing", "Odd"}, DurationFilterMillis: -1, TransactionalIDPattern: new("x.*")})
	})
	said.each(r, 26, func(v int16) {
		id := fmt.Sprint("ends-in-version-", v)
		req := &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: r.openTransaction(id), Commit: true}
		r.say(v, req)
		r.until("the commit does not complete", func() bool {
			return r.ask(req).(*kmsg.EndTxnResponse).ErrorCode != kerr.ConcurrentTransactions.Code
		})
		r.say(v, req)
		req.Commit = false
		r.say(v, req)
		req.ProducerEpoch = 7
		r.say(v, req)
	})
	said.each(r, 27, func(v int16) {
		for _, epochs := range [][2]int16{{5, 5}, {4, 5}, {5, 4}} {
			r.say(v, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
				ProducerID: 1e6, ProducerEpoch: epochs[0], CoordinatorEpoch: int32(epochs[1]), TransactionVersion: 2,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "enlisted", Partitions: []int32{1, 9}}},
			}}})
		}
	})
}

func joiningConsumers(group, member, topic string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Group: group, MemberID: member, InstanceID: new("instance"), RackID: new("rack"), RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

// consumerGroups keeps to one member at a time, because Kafka delays later assignments.
func (r *recorder) consumerGroups(said spoke, id [16]byte) {
	said.each(r, 68, func(v int16) {
		group := fmt.Sprint("consumers-in-version-", v)
		beat := func(member string, epoch int32) {
			r.say(v, &kmsg.ConsumerGroupHeartbeatRequest{
				Group: group, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: -1,
				Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: id, Partitions: []int32{0, 1}}},
			})
		}
		beat("a", 1)
		join := joiningConsumers(group, "a", "assigned")
		epoch := r.say(v, join).(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch
		beat("a", epoch)
		beat("a", epoch+5)
		beat("b", epoch)
		beat("b", 0)
		said.each(r, 69, func(v int16) {
			r.say(v, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group, "nobody"}, IncludeAuthorizedOperations: true})
		})
		r.say(v, joiningConsumers(group, "b", "assigned"))
		join.ServerAssignor = new("sticky")
		r.say(v, join)
		join.ServerAssignor, join.MemberEpoch = nil, -2
		r.say(v, join)
		r.say(v, joiningConsumers(group, "b", "assigned"))
		beat("b", -1)
	})
}
