package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/partition"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// Cluster is what the broker asks of a node that has peers. All methods are safe for concurrent use.
type Cluster interface {
	// ControllerID is the id of a live node, the controller if that is known.
	ControllerID() int32
	// Replica is [Backend.Partition] for a partition that this node leads or follows.
	Replica(topic TopicID, index int32) (*partition.Log, error)
	// ElectLeaders elects the preferred replica of each partition or, with unclean, any replica of those without a leader.
	// It returns one error (or nil) for each, in order.
	ElectLeaders(ctx context.Context, partitions []PartitionID, unclean bool) []error
	// Reassign durably starts or cancels reassignments, and returns one error (or nil) for each, in order.
	Reassign(ctx context.Context, moves []Reassignment) []error
	// Unregister forgets a node that is not running.
	Unregister(ctx context.Context, node int32) error
	// Extend answers the tagged fields of a DescribeCluster request that are specific to this server.
	Extend(ctx context.Context, tag uint32, value []byte) []byte
}

// PartitionID names a partition.
type PartitionID struct {
	Topic TopicID
	Index int32
}

// Reassignment asks for other replicas of a partition. Nil Replicas cancel the running reassignment.
type Reassignment struct {
	PartitionID
	Replicas []int32
	// Release, with nil Replicas, lets the controller choose the nodes of an object topic's partition again.
	Release bool
}

// ReleaseTag is the tagged field, without a value, that asks for [Reassignment].Release in a partition of
// AlterPartitionReassignments. Apache Kafka ignores it.
const ReleaseTag = 0x544d30

// Errors that a [Cluster] returns, possibly wrapped; match them with errors.Is.
var (
	ErrElectionNotNeeded    = errors.New("no election is needed")
	ErrPreferredUnavailable = errors.New("the preferred replica is not running or not in sync")
	ErrNoEligibleLeader     = errors.New("no replica is available")
	ErrNoReassignment       = errors.New("no reassignment is in progress")
	ErrInvalidAssignment    = errors.New("invalid replica assignment")
	ErrUnknownNode          = errors.New("no node with this id is registered")
	ErrNodeRunning          = errors.New("the node is running: drain and stop it first")
)

const (
	codeNotEnoughReplicas            int16 = 19
	codeNotEnoughReplicasAfterAppend int16 = 20
	codeOffsetNotAvailable           int16 = 78
	codePreferredLeaderNotAvailable  int16 = 80
	codeEligibleLeadersNotAvailable  int16 = 83
	codeElectionNotNeeded            int16 = 84
	codeNoReassignmentInProgress     int16 = 85
	codeBrokerIDNotRegistered        int16 = 102
)

// Settings of a cluster that can be changed while it runs.
const (
	// DrainedNodes lists the ids of nodes that should hold no replicas or buckets. It is set for all nodes.
	DrainedNodes = "tidemark.drained.nodes"
	// LeaderThrottledRate and FollowerThrottledRate limit, in bytes a second, how fast throttled replicas catch up.
	LeaderThrottledRate   = "leader.replication.throttled.rate"
	FollowerThrottledRate = "follower.replication.throttled.rate"
)

func clusterConfigOf(name string) (nodeConfig, bool) {
	switch name {
	case LeaderThrottledRate, FollowerThrottledRate:
		return nodeConfig{topicconfig.Long, "How many bytes a second throttled replicas may copy while they catch up.", func(value string) error {
			if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err != nil || n < 1 {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "not a number of at least 1"}
			}
			return nil
		}}, true
	case DrainedNodes:
		return nodeConfig{topicconfig.List, "The nodes from which all replicas and buckets are moved away.", func(value string) error {
			_, err := parseNodeIDs(value)
			return err
		}}, true
	}
	return zoneConfigOf(name)
}

func parseNodeIDs(value string) (ids []int32, err error) {
	for _, text := range strings.Fields(strings.ReplaceAll(value, ",", " ")) {
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return nil, &topicconfig.ValueError{Name: DrainedNodes, Value: value, Reason: "not a list of node ids"}
		}
		ids = append(ids, int32(id))
	}
	return ids, nil
}

// Drained returns the nodes that [DrainedNodes] lists.
func (n NodeOverrides) Drained() []int32 {
	ids, _ := parseNodeIDs(n.Settings[DrainedNodes]) // checked when it was set
	return ids
}

func (s *Server) cluster() Cluster {
	if s.options.Cluster != nil {
		return s.options.Cluster
	}
	return singleNode{s.backend, s}
}

// singleNode is the cluster of a node without peers.
type singleNode struct {
	Backend
	server *Server
}

func (n singleNode) ControllerID() int32 { return n.NodeID() }

func (n singleNode) Replica(topic TopicID, index int32) (*partition.Log, error) {
	t, ok := n.Topics().ByID(topic)
	if !ok {
		return nil, ErrUnknownTopicID
	}
	return n.server.lead(t, index)
}

func (singleNode) Extend(context.Context, uint32, []byte) []byte { return nil }

func (singleNode) ElectLeaders(_ context.Context, partitions []PartitionID, _ bool) []error {
	return slices.Repeat([]error{ErrElectionNotNeeded}, len(partitions))
}

func (n singleNode) Reassign(_ context.Context, moves []Reassignment) []error {
	errs := make([]error, len(moves))
	for i, m := range moves {
		if m.Replicas == nil {
			errs[i] = ErrNoReassignment
		} else if !slices.Equal(m.Replicas, []int32{n.NodeID()}) {
			errs[i] = fmt.Errorf("%w: %d is the only node", ErrInvalidAssignment, n.NodeID())
		}
	}
	return errs
}

func (n singleNode) Unregister(_ context.Context, node int32) error {
	if node == n.NodeID() {
		return ErrNodeRunning
	}
	return ErrUnknownNode
}

// findPartition looks up a partition by the name of its topic.
func findPartition(topics Topics, name string, index int32) (PartitionID, Partition, error) {
	t, ok := topics.ByName(name)
	switch {
	case !ok:
		return PartitionID{}, Partition{}, ErrUnknownTopic
	case index < 0 || int(index) >= len(t.Partitions):
		return PartitionID{}, Partition{}, ErrUnknownPartition
	}
	return PartitionID{t.ID, index}, t.Partitions[index], nil
}

// partitionsWhere lists the partitions of a topic that match.
func partitionsWhere(t *Topic, match func(Partition) bool) (indexes []int32) {
	for i, p := range t.Partitions {
		if match(p) {
			indexes = append(indexes, int32(i))
		}
	}
	return indexes
}
