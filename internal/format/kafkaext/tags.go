// Package kafkaext lists the tagged fields that Tidemark adds to Kafka's requests and responses. The packages below it have the
// messages that travel in them.
//
// The numbers are far above those of Apache Kafka, which ignores them. Nodes and commands of different releases exchange them,
// so a number never changes, and is never used again. Release 0.9.0 used 0x544d61.
package kafkaext

// Tagged fields of DescribeCluster. A request has one to ask, and the response has the answer under the same number.
const (
	// StatusTag asks for a clusterstatus.Status.
	StatusTag = 0x544d00
	// SyncTag has a metadata index, a big-endian u64. The node answers once its partitions reflect that index.
	SyncTag = 0x544d01
	// QuorumTag asks for a clusterstatus.Quorum. It is apart from StatusTag because the answer waits for the voters.
	QuorumTag = 0x544d02
	// DiskTag asks another node for the state of its disk.
	DiskTag = 0x544d03
	// AnnounceTag has a readlease.Announcement. The answer is true or false.
	AnnounceTag = 0x544d08
	// ClockTag asks for the time of the node's machine in ms since 1970. It is not the time that the node goes by, or one clock
	// would vote through all the nodes that have taken its time.
	ClockTag = 0x544d0c
	// ListenersTag asks for the listenerapi.Listeners of the node that answers.
	ListenersTag = 0x544d0d
	// MirrorTag has a mirrorapi.Request, and then its Response.
	MirrorTag = 0x544d10
	// MoveTag has a moveapi.Request, and then its Status.
	MoveTag = 0x544d20
	// SlowProducersTag has a topic's name, and then a list of producerapi.Slow. A server ignores it unless the client may read the topic.
	SlowProducersTag = 0x544d40
	// SlowConsumersTag has a group's name, and then a list of producerapi.SlowConsumer. The client needs the right to describe the group.
	SlowConsumersTag = 0x544d41
	// JobsTag has a jobapi.Request, and then its Response.
	JobsTag = 0x544d50
	// RelayTag has the request and the result of a relay's call to a leader. It needs ClusterAction.
	RelayTag = 0x544d60
	// TrafficTag asks for a list of trafficapi.Flow. A server ignores it unless the client may describe the cluster, and leaves out
	// the topics that it may not describe.
	TrafficTag = 0x544d70
)

// Tagged fields of Produce, Fetch and ShareFetch.
const (
	// StagedTag, in a partition of Produce, has the place of its batch in the object store. It needs ClusterAction.
	StagedTag = 0x544d62
	// ForwardedTag marks a Produce request of a proxy. Its value is 1 if the producer is blocked, and otherwise 0.
	ForwardedTag = 0x544d63
	// ProbeTag, with any value, marks a Fetch that measures lag. The node leaves out even a first batch that exceeds the byte limits,
	// unless the topic is compacted. Such a batch is no marker, so its content would not change the lag.
	ProbeTag = 0x544d64
	// ProducerTag, in a Produce request of a proxy, has the key that identifies the producer.
	ProducerTag = 0x544d65
	// MemberTag, in a forwarded ShareFetch, has the member's zone, a zero byte and its client id. The leader counts the traffic under
	// these. It needs ClusterAction.
	MemberTag = 0x544d66
	// GenerationTag, in a partition of a follower's Fetch response, has partition.Read.Generation in 8 bytes.
	GenerationTag = 0x544d68
	// DeadlineTag has a reading of a leader's monotonic clock, as 8 bytes of ns. In the response to a proxy's Produce it is the present,
	// and in the request the time from which its batches must not be appended.
	DeadlineTag = 0x544d69
)

// Tagged fields of the requests about transactions.
const (
	// 0x544d80 is not free: release 0.11.0 sends it with WriteTxnMarkers.

	// OpenedBelowTag has an offset as a varint, for transactions whose markers were lost with a WAL store. A marker of WriteTxnMarkers
	// ends only a transaction that began below it. DescribeProducers shows such a transaction as ended only once its marker is durable.
	OpenedBelowTag = 0x544d81
	// ShardsTag has a byte for each partition of the coordinator's topic. ListTransactions lists those whose byte is not 0, or fails.
	ShardsTag = 0x544d82
)

// ShareFailuresTag, in a partition of a DescribeShareGroupOffsets response, has a shareapi.Failures.
const ShareFailuresTag = 0x544d90

// ShareProgressTag, in a group of a DescribeShareGroupOffsets request, asks for a shareapi.Progress in each partition of the response.
const ShareProgressTag = 0x544d98

// Empty tagged fields of administrative calls.
const (
	// ReleaseTag, in a partition of AlterPartitionReassignments, asks for backend.Reassignment.Release.
	ReleaseTag = 0x544d30
	// SuperUserTag marks a super user among the results of DescribeUserScramCredentials.
	SuperUserTag = 10_000
)
