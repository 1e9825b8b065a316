package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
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

func clusterConfigOf(name string) (nodeConfig, bool) {
	switch name {
	case backend.LeaderThrottledRate, backend.FollowerThrottledRate:
		return nodeConfig{topicconfig.Long, "How many bytes a second throttled replicas may copy while they catch up.", func(value string) error {
			if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err != nil || n < 1 {
				return &topicconfig.ValueError{Name: name, Value: value, Reason: "not a number of at least 1"}
			}
			return nil
		}}, true
	case backend.DrainedNodes:
		return nodeConfig{topicconfig.List, "The nodes from which all replicas and buckets are moved away.", func(value string) error {
			_, err := backend.ParseNodeIDs(value)
			return err
		}}, true
	}
	return zoneConfigOf(name)
}

func (s *Server) cluster() backend.Cluster {
	if s.options.Cluster != nil {
		return s.options.Cluster
	}
	return singleNode{s.backend, s}
}

// singleNode is the cluster of a node without peers.
type singleNode struct {
	backend.Backend
	server *Server
}

func (n singleNode) ControllerID() int32 { return n.NodeID() }

func (n singleNode) Replica(topic backend.TopicID, index int32) (*partition.Log, error) {
	t, ok := n.Topics().ByID(topic)
	if !ok {
		return nil, backend.ErrUnknownTopicID
	}
	return n.server.lead(t, index)
}

func (singleNode) Extend(context.Context, uint32, []byte) []byte { return nil }

func (singleNode) ElectLeaders(_ context.Context, partitions []backend.PartitionID, _ bool) []error {
	return slices.Repeat([]error{backend.ErrElectionNotNeeded}, len(partitions))
}

func (n singleNode) Reassign(_ context.Context, moves []backend.Reassignment) []error {
	errs := make([]error, len(moves))
	for i, m := range moves {
		if m.Replicas == nil {
			errs[i] = backend.ErrNoReassignment
		} else if !slices.Equal(m.Replicas, []int32{n.NodeID()}) {
			errs[i] = fmt.Errorf("%w: %d is the only node", backend.ErrInvalidAssignment, n.NodeID())
		}
	}
	return errs
}

func (n singleNode) Unregister(_ context.Context, node int32) error {
	if node == n.NodeID() {
		return backend.ErrNodeRunning
	}
	return backend.ErrUnknownNode
}

// findPartition looks up a partition by the name of its topic.
func findPartition(topics backend.Topics, name string, index int32) (backend.PartitionID, backend.Partition, error) {
	t, ok := topics.ByName(name)
	switch {
	case !ok:
		return backend.PartitionID{}, backend.Partition{}, backend.ErrUnknownTopic
	case index < 0 || int(index) >= len(t.Partitions):
		return backend.PartitionID{}, backend.Partition{}, backend.ErrUnknownPartition
	}
	return backend.PartitionID{Topic: t.ID, Index: index}, t.Partitions[index], nil
}

// partitionsWhere lists the partitions of a topic that match.
func partitionsWhere(t *backend.Topic, match func(backend.Partition) bool) (indexes []int32) {
	for i, p := range t.Partitions {
		if match(p) {
			indexes = append(indexes, int32(i))
		}
	}
	return indexes
}
