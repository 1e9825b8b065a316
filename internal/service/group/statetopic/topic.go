// Package statetopic connects a coordinator to the compacted internal topic that holds its state. The leader of a
// partition coordinates the keys that hash to it.
package statetopic

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Cluster is what coordinators need of their node.
type Cluster struct {
	Env *service.Env

	// Topics and Partition work like the methods of those names in backend.Backend.
	Topics    func() backend.Topics
	Partition func(topic backend.TopicID, index int32) (*partition.Log, error)

	// Request sends a request to another node. A slow request must not hold up others.
	Request func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error)

	// Ensure creates an internal topic unless it exists.
	Ensure func(ctx context.Context, name string, partitions int32, settings map[string]string) error
}

// Locate returns a partition's topic and leadership. The error is backend.ErrUnknownPartition.
func (c Cluster) Locate(topic string, index int32) (*backend.Topic, backend.Partition, error) {
	t, ok := c.Topics().ByName(topic)
	if !ok || index < 0 || int(index) >= len(t.Partitions) {
		return nil, backend.Partition{Leader: -1}, backend.ErrUnknownPartition
	}
	return t, t.Partitions[index], nil
}

// Lead returns the log of a partition that this node leads, and the leader epoch. It returns the errors of
// backend.Backend.Partition.
func (c Cluster) Lead(topic string, index int32) (*partition.Log, int32, error) {
	t, p, err := c.Locate(topic, index)
	if err != nil {
		return nil, 0, err
	}
	if p.Leader != c.Env.NodeID {
		return nil, 0, backend.ErrNotLeader
	}
	log, err := c.Partition(t.ID, index)
	if err != nil {
		return nil, 0, err
	}
	epoch := log.Offsets().LeaderEpoch
	if log.OnDisk() && (epoch < p.LeaderEpoch || !log.LeadsIn(epoch)) { // the log has not followed the metadata yet
		return nil, 0, backend.ErrNotLeader
	}
	return log, epoch, nil
}

// Topic is the topic of one coordinator.
type Topic struct {
	Cluster
	Name        string
	Coordinator string // for log messages, such as "group coordinator"

	// Leaders checks the leadership of the topic's partitions. It may write a tombstone with UnusedKey, which must change no state.
	Leaders   *Leaders
	UnusedKey []byte

	// What the topic is created with.
	InitialPartitions int32
	Settings          map[string]string
}

// Partitions returns the number of partitions, 0 if the topic does not exist.
func (t *Topic) Partitions() int32 {
	found, ok := t.Topics().ByName(t.Name)
	if !ok {
		return 0
	}
	return int32(len(found.Partitions))
}

// PartitionOf returns the partition of a key, and creates the topic if necessary. The error is
// coordinator.ErrNotAvailable.
func (t *Topic) PartitionOf(ctx context.Context, key string) (int32, error) {
	n := t.Partitions()
	if n == 0 {
		if err := t.Ensure(ctx, t.Name, t.InitialPartitions, t.Settings); err != nil {
			t.Env.Log.Error("the topic of the "+t.Coordinator+" could not be created", "topic", t.Name, "error", err)
		}
		n = t.Partitions()
		if n == 0 {
			return -1, coordinator.ErrNotAvailable
		}
	}
	return coordinator.PartitionFor(key, n), nil
}

// Find returns the node that coordinates a key, and creates the topic if necessary. The error is
// coordinator.ErrNotAvailable.
func (t *Topic) Find(ctx context.Context, key string) (node int32, err error) {
	index, err := t.PartitionOf(ctx, key)
	if err != nil {
		return -1, err
	}
	if _, p, _ := t.Locate(t.Name, index); p.Leader >= 0 {
		return p.Leader, nil
	}
	return -1, coordinator.ErrNotAvailable
}

// Open returns a partition for its current leader epoch. Errors match coordinator.ErrNotCoordinator if another node
// leads it, coordinator.ErrLoading while its tablet opens, and coordinator.ErrNotAvailable otherwise.
func (t *Topic) Open(index int32) (Log, error) {
	log, epoch, err := t.Lead(t.Name, index)
	if err == nil {
		return Log{log, epoch, t}, nil
	}
	switch topic, p, _ := t.Locate(t.Name, index); {
	case p.Leader >= 0 && p.Leader != t.Env.NodeID:
		return Log{}, coordinator.ErrNotCoordinator
	case p.Leader >= 0 && !topic.Config.Storage.OnDisk() && errors.Is(err, backend.ErrNotLeader):
		return Log{}, coordinator.ErrLoading
	}
	return Log{}, fmt.Errorf("%w: %s-%d is offline", coordinator.ErrNotAvailable, t.Name, index)
}

// Opening reports whether a partition that this node leads is not open yet, so that a list of its keys would be incomplete.
func (t *Topic) Opening() bool {
	for index := range t.Partitions() {
		if _, err := t.Open(index); errors.Is(err, coordinator.ErrLoading) {
			return true
		}
	}
	return false
}

// loaders is how many partitions are read at once. Those in an object store mostly wait for it.
const loaders = 8

// RunnerOptions returns the options of a runner on the topic.
func (t *Topic) RunnerOptions() runner.Options {
	log := t.Env.Log
	return runner.Options{
		Partitions: t.Partitions,
		Open:       func(index int32) (runner.Log, error) { return t.Open(index) },
		Compacted:  true,
		Loaders:    loaders,
		Now:        t.Env.Clock.Machine,
		Wall:       t.Env.Now,
		Events: runner.Events{
			Loaded: func(e runner.Loaded) {
				log.Info(t.Coordinator+" loaded", "partition", e.Partition, "ids", e.Groups, "records", e.Records, "bytes", e.Bytes, "took", e.Took)
			},
			LoadFailed: func(e runner.LoadFailed) {
				log.Error(t.Coordinator+" is not serving: its partition of "+t.Name+" cannot be read",
					"partition", e.Partition, "offset", e.Offset, "error", e.Err)
			},
			Skipped: func(e runner.Skipped) {
				log.Warn("records of "+t.Name+" are of types that this version does not know; they are kept",
					"partition", e.Partition, "records", e.Records, "first", e.First)
			},
			Ended: func(e runner.Ended) {
				report := log.Warn
				if errors.Is(e.Err, partition.ErrNotLeader) { // an election or a move of the topic
					report = log.Info
				}
				report(t.Coordinator+" stopped", "partition", e.Partition, "error", e.Err)
			},
		},
	}
}
