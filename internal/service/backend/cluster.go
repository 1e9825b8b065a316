package backend

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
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

// Settings of a cluster that can be changed while it runs.
const (
	// DrainedNodes lists the ids of nodes that should hold no replicas or buckets. It is set for all nodes.
	DrainedNodes = "tidemark.drained.nodes"
	// LeaderThrottledRate and FollowerThrottledRate limit, in bytes a second, how fast throttled replicas catch up.
	LeaderThrottledRate   = "leader.replication.throttled.rate"
	FollowerThrottledRate = "follower.replication.throttled.rate"
)

// ParseNodeIDs parses the value of [DrainedNodes]. The error is a *topicconfig.ValueError.
func ParseNodeIDs(value string) (ids []int32, err error) {
	for text := range strings.FieldsSeq(strings.ReplaceAll(value, ",", " ")) {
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
	ids, _ := ParseNodeIDs(n.Settings[DrainedNodes]) // checked when it was set
	return ids
}
