package topicadmin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// place creates count partitions of a cluster's disk topic, on the given replicas or else on the least loaded nodes. The
// metadata comes first; each node then creates its own replicas. The caller holds the topic's lock.
func (a *Admin) place(command meta.PlacePartitions, count int32, wanted int16, replicas [][]int32) (err error) {
	defer a.partitions.Apply(command.ID)
	a.catchUp()
	a.placing.Lock() // concurrent requests would all pick the same least loaded node
	defer a.placing.Unlock()
	view := a.meta.View()
	// The listeners open a moment before the node registers.
	for b, ok := view.Broker(a.env.NodeID); !ok || b.State == meta.BrokerStopped; b, ok = view.Broker(a.env.NodeID) {
		if view, err = a.meta.WaitApplied(a.env.Life, view.Index()+1); err != nil {
			return err
		}
	}
	if replicas == nil {
		if replicas, err = placement.Place(view, placement.Drained(view), count, wanted); err != nil {
			return fmt.Errorf("%w: %w", backend.ErrInvalidAssignment, err)
		}
	} else {
		wanted = int16(len(replicas[0]))
	}
	for _, list := range replicas {
		assignment, err := placement.Initial(view, list, wanted)
		if err != nil {
			return fmt.Errorf("%w: %w", backend.ErrInvalidAssignment, err)
		}
		command.Assignments = append(command.Assignments, assignment)
	}
	if _, err = a.meta.Do(a.env.Life, command); errors.Is(err, meta.Redundant) {
		return nil
	}
	return rejected(err)
}

// catchUpTimeout bounds what a slow metadata store adds to the creation of a topic.
const catchUpTimeout = 2 * time.Second

// catchUp learns of the nodes that have just joined, which would otherwise lead none of the new partitions.
func (a *Admin) catchUp() {
	ctx, cancel := context.WithTimeout(a.env.Life, catchUpTimeout)
	defer cancel()
	_ = a.meta.CatchUp(ctx) // an older view only gives a less even placement
}

// clusterLimit scales a node's limit of partitions to the cluster, assuming the usual number of replicas.
func clusterLimit(view *meta.State, perNode int) int {
	return perNode * max(view.BrokerCount(), internalReplicas) / internalReplicas
}

// internalReplicas is the replication factor of internal topics, which they reach as nodes join.
const internalReplicas = 3
