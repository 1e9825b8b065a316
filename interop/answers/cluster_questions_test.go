package answers

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The topic of the comparison has partition 0 on the nodes 1 and 2, and partition 1 on 2 and 3. So of partition 0, node 1 is the
// leader, 2 a follower, and 3 a stranger.
const (
	compared      = "orders"
	comparedGroup = "billing"
	comparedTxn   = "writer"

	adminTimeoutMs = 60_000
	firstTimestamp = 1_700_000_000_000
)

func askEverything(c *comparison) {
	askOfCreation(c)
	fill(c)
	askOfPartitions(c)
	askOfGroups(c)
	askOfTransactions(c)
	askOfSettings(c)
	askOfAccess(c)
	askOfGrowth(c)
	askOfReassignments(c)
	askOfDeletion(c)
}

func creating(name string, partitions int32, factor int16, assignment ...[]int32) *kmsg.CreateTopicsRequest {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: factor}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("-1")}, {Name: "min.insync.replicas", Value: new("2")}}
	for i, replicas := range assignment {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: replicas})
	}
	return &kmsg.CreateTopicsRequest{TimeoutMillis: adminTimeoutMs, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
}

func metadataOf(topic string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, IncludeTopicAuthorizedOperations: true}
}

func askOfCreation(c *comparison) {
	validating := creating("planned", 2, 2)
	validating.ValidateOnly = true
	c.ask("to validate", 1, validating)
	c.ask("on an unknown node", 2, creating("refused", -1, -1, []int32{1, 9}))
	c.ask("with uneven replicas", 3, creating("refused", -1, -1, []int32{1, 2}, []int32{3}))
	c.change("with more replicas than nodes", 1, creating("wide", 1, 4))
	c.change("with an assignment", 3, creating(compared, -1, -1, []int32{1, 2}, []int32{2, 3}))
	c.ask("again", 2, creating(compared, 1, 1))
}

// fill gives partition 0 ten records and a committed offset, and partition 1 an open transaction.
func fill(c *comparison) {
	for i := range int64(10) {
		record := &kgo.Record{Topic: compared, Value: []byte("x"), Timestamp: time.UnixMilli(firstTimestamp + i)}
		require.NoError(c, c.client.ProduceSync(c.ctx, record).FirstErr())
	}
	require.Eventually(c, func() bool {
		offsets := kadm.OffsetsList{{Topic: compared, At: 4, LeaderEpoch: -1, Metadata: "note"}}.Offsets()
		return kadm.NewClient(c.client).CommitAllOffsets(c.ctx, comparedGroup, offsets) == nil
	}, 3*time.Minute, 100*time.Millisecond)
	writer := c.connect(kgo.TransactionalID(comparedTxn), kgo.TransactionTimeout(15*time.Minute))
	require.Eventually(c, func() bool { return writer.BeginTransaction() == nil }, 3*time.Minute, 100*time.Millisecond)
	record := &kgo.Record{Topic: compared, Partition: 1, Value: []byte("x"), Timestamp: time.UnixMilli(firstTimestamp)}
	require.NoError(c, writer.ProduceSync(c.ctx, record).FirstErr())
	c.settle()
}

func offsetAt(partition int32, timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.TimeoutMillis = -1, adminTimeoutMs
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: compared, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: timestamp},
	}}}
	return req
}

func committedEnd(partition int32) *kmsg.ListOffsetsRequest {
	req := offsetAt(partition, -1)
	req.IsolationLevel = 1
	return req
}

func askOfPartitions(c *comparison) {
	c.askAll("of the topic", metadataOf(compared))
	c.askAll("of the topic", paging(2000, "", 0, compared))
	c.askAll("of brokers", endpoints(1))
	c.askAll("of the topic", logDirs(topicPartitions{compared, []int32{0, 1}}))
	c.askAll("of the topic", producersOf(compared, 0, 1))
	c.askAll("of epoch 0", epochEnd(compared, 0, -1, 0))
	c.askAll("at the end", offsetAt(0, -1))
	debugging := offsetAt(0, -1)
	debugging.ReplicaID = -2
	c.askAll("at the end of any replica", debugging)
	for _, timestamp := range []int64{-2, -3, -4, -5, 0, firstTimestamp + 5, firstTimestamp + 10} {
		c.ask(fmt.Sprint("at ", timestamp), 1, offsetAt(0, timestamp))
	}
	c.ask("before an open transaction", 2, committedEnd(1))
	c.ask("on a follower", 2, deleting(compared, 0, 3))
	c.ask("on a stranger", 3, deleting(compared, 0, 3))
	c.ask("beyond the end", 1, deleting(compared, 0, 11))
	c.change("on the leader", 1, deleting(compared, 0, 3))
	c.ask("at the new start", 1, offsetAt(0, -2))
	c.ask("before the new start", 1, offsetAt(0, firstTimestamp))
	c.askAll("to an unknown directory", &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: "/nowhere", Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: compared, Partitions: []int32{0}}},
	}}})
}

// coordinatorOf returns the coordinator of a group (kind 0) or of a transactional id (1), and another node.
func (c *comparison) coordinatorOf(kind int8, key string) (coordinator, other int32) {
	resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKeys: []string{key}}).RequestWith(c.ctx, c.client)
	require.NoError(c, err)
	require.Zero(c, resp.Coordinators[0].ErrorCode)
	return resp.Coordinators[0].NodeID, resp.Coordinators[0].NodeID%3 + 1
}

func askOfGroups(c *comparison) {
	coordinator, other := c.coordinatorOf(0, comparedGroup)
	groups := []string{comparedGroup}
	offsets := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: comparedGroup, MemberEpoch: -1}}}
	for _, req := range []kmsg.Request{
		&kmsg.ListGroupsRequest{}, offsets, &kmsg.DescribeGroupsRequest{Groups: groups, IncludeAuthorizedOperations: true},
		&kmsg.ConsumerGroupDescribeRequest{Groups: groups}, &kmsg.ShareGroupDescribeRequest{GroupIDs: groups},
	} {
		c.ask("on the coordinator", coordinator, req)
		c.ask("elsewhere", other, req)
	}
	forget := &kmsg.OffsetDeleteRequest{Group: comparedGroup, Topics: []kmsg.OffsetDeleteRequestTopic{{
		Topic: compared, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}, {Partition: 9}},
	}}}
	for _, req := range []kmsg.Request{forget, &kmsg.DeleteGroupsRequest{Groups: groups}} {
		c.ask("elsewhere", other, req)
		c.change("on the coordinator", coordinator, req)
	}
	c.ask("of a deleted group", coordinator, offsets)
}

func askOfTransactions(c *comparison) {
	coordinator, other := c.coordinatorOf(1, comparedTxn)
	describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{comparedTxn}}
	for _, req := range []kmsg.Request{describe, kmsg.NewPtrListTransactionsRequest()} {
		c.ask("on the coordinator", coordinator, req)
		c.ask("elsewhere", other, req)
	}
	open, err := producersOf(compared, 1).RequestWith(c.ctx, c.client)
	require.NoError(c, err)
	producer := open.Topics[0].Partitions[0].ActiveProducers[0]
	abort := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: producer.ProducerID, ProducerEpoch: int16(producer.ProducerEpoch),
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: compared, Partitions: []int32{1}}},
	}}}
	c.ask("on a stranger", 1, abort)
	c.ask("on a follower", 3, abort)
	c.change("on the leader", 2, abort)
	c.ask("after an aborted transaction", 2, committedEnd(1))
}

func askOfSettings(c *comparison) {
	const topic = 2
	some := describing(topic, compared, "retention.ms", "segment.ms", "cleanup.policy", "min.insync.replicas", "leader.replication.throttled.replicas")
	c.ask("of all settings", 3, describing(topic, compared))
	c.change("to set two", 2, altering(topic, compared, setting{"segment.ms", 0, "60000"}, setting{"leader.replication.throttled.replicas", 2, "0:1"}))
	c.askAll("after two were set", some)
	c.change("to replace all", 3, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: topic, ResourceName: compared, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}},
	}}})
	c.askAll("after all were replaced", some)
	c.ask("of brokers", 1, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{4}})
}

func askOfAccess(c *comparison) {
	c.ask("without an authorizer", 1, &kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1})
	c.ask("without an authorizer", 2, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: 2, ResourceName: compared, ResourcePatternType: 3, Principal: "User:a", Host: "*", Operation: 3, PermissionType: 3,
	}}})
	c.ask("without an authorizer", 3, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1,
	}}})
	c.change("of a client", 2, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new("slow")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1024}},
	}}})
	c.askAll("of everybody", &kmsg.DescribeClientQuotasRequest{})
	c.change("of a new user", 3, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "a", Mechanism: 1, Iterations: 4096, Salt: make([]byte, 16), SaltedPassword: make([]byte, 32),
	}}})
	c.askAll("of everybody", &kmsg.DescribeUserSCRAMCredentialsRequest{})
	c.ask("of an unknown node", 1, &kmsg.UnregisterBrokerRequest{BrokerID: 9})
}

func growingOn(replicas ...int32) *kmsg.CreatePartitionsRequest {
	req := growing(compared, 3)
	req.TimeoutMillis = adminTimeoutMs
	req.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}
	return req
}

func askOfGrowth(c *comparison) {
	c.change("with too few replicas", 1, growingOn(3))
	c.change("with an assignment", 2, growingOn(3, 1))
	c.askAll("after the topic has grown", metadataOf(compared))
}

func reassigning(partition int32, replicas []int32) *kmsg.AlterPartitionAssignmentsRequest {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: compared, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: partition, Replicas: replicas}},
	}}
	return req
}

func electing(kind int8, partitions ...int32) *kmsg.ElectLeadersRequest {
	return &kmsg.ElectLeadersRequest{
		ElectionType: kind, TimeoutMillis: adminTimeoutMs, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: compared, Partitions: partitions}},
	}
}

func askOfReassignments(c *comparison) {
	c.ask("of preferred leaders", 1, electing(0, 0, 1, 9))
	c.ask("of any leaders", 2, electing(1, 0))
	c.ask("to cancel nothing", 1, reassigning(0, nil))
	c.ask("to no node", 2, reassigning(0, []int32{}))
	c.ask("to an unknown node", 3, reassigning(0, []int32{1, 9}))
	c.ask("to one node twice", 1, reassigning(0, []int32{1, 1}))
	c.ask("of an unknown partition", 2, reassigning(9, []int32{1, 2}))
	sameFactor := reassigning(0, []int32{1, 2, 3})
	sameFactor.AllowReplicationFactorChange = false
	c.ask("to more replicas, which is forbidden", 3, sameFactor)

	c.change("away from the leader", 3, reassigning(0, []int32{3, 2}))
	c.change("to more replicas", 1, reassigning(1, []int32{2, 3, 1}))
	c.change("to fewer replicas", 2, reassigning(2, []int32{3}))
	c.askAll("after three reassignments", metadataOf(compared))
	c.askAll("when all are done", &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: adminTimeoutMs, Topics: []kmsg.ListPartitionReassignmentsRequestTopic{
		{Topic: compared, Partitions: []int32{0, 1, 2}},
	}})
	c.ask("at the start on the new leader", 3, offsetAt(0, -2))
	c.ask("at the end on the new leader", 3, offsetAt(0, -1))
	c.ask("on the new leader", 3, producersOf(compared, 0))
	c.ask("on the old leader", 1, logDirs(topicPartitions{compared, []int32{0}}))

	c.change("to another order", 1, reassigning(0, []int32{2, 3}))
	c.ask("in another order", 1, metadataOf(compared))
	c.change("after the order has changed", 1, electing(0, 0))
	c.askAll("after an election", metadataOf(compared))
}

func askOfDeletion(c *comparison) {
	remove := &kmsg.DeleteTopicsRequest{TimeoutMillis: adminTimeoutMs, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new(compared)}}}
	c.change("by name", 3, remove)
	c.ask("again", 1, remove)
	c.askAll("of a deleted topic", metadataOf(compared))
	c.askAll("of a deleted topic", logDirs(topicPartitions{compared, []int32{0, 1, 2}}))
}
