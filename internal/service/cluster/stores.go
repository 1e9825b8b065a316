package cluster

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// admitStore refuses a node if it and another could not read each other's objects.
func admitStore(ctx context.Context, o Options) error {
	self := o.Env.NodeID
	first, err := electFirstNode(ctx, o.Meta, firstNode{Node: self, Store: o.Store})
	if err != nil {
		return err
	}
	view := o.Meta.View()
	if first.Node != self {
		if err := checkPair(view, self, o.Store, first.Node, first.Store); err != nil {
			return err
		}
	}
	if err := checkStores(view, self, o.Store); err != nil {
		return err
	}
	if view.BrokerCount() > 1 && o.Store == meta.StoreLocal {
		o.Env.Log.Warn("the cluster serves only disk topics until every node has the same bucket; change --store on one node at a time",
			"reason", storeError(self, o.Store))
	}
	return nil
}

const firstNodeKey = "cluster/first-node"

// firstNode is the value of firstNodeKey: a process that is starting in a cluster without brokers.
type firstNode struct {
	Node        int32          `json:"node"`
	Incarnation string         `json:"incarnation"` // as in its liveness key
	Store       meta.StoreKind `json:"store"`
}

// electFirstNode returns the one among the nodes that start together which the others must match. A node registers only at the end
// of its start, so until then the others cannot see its store. Once a broker is registered, the result is own.
func electFirstNode(ctx context.Context, log *meta.Log, own firstNode) (firstNode, error) {
	for {
		view := log.View()
		if view.BrokerCount() > 0 {
			return own, nil
		}
		live, err := log.Live(ctx)
		if err != nil {
			return own, err
		}
		stored, _ := view.Get(firstNodeKey)
		var first firstNode
		if json.Unmarshal(stored.Value, &first) == nil && first.Incarnation != "" && live[first.Node].Incarnation == first.Incarnation {
			return first, nil
		}
		own.Incarnation = live[own.Node].Incarnation
		value, _ := json.Marshal(own) // plain data
		result, err := log.Do(ctx, meta.CasKv{Key: firstNodeKey, Expected: stored.Version, Value: value})
		if err != nil || result.Swapped {
			return own, err
		}
	}
}

func storeError(node int32, kind meta.StoreKind) error {
	problem, advice := "has no --store", ""
	if kind == meta.StoreLocal {
		problem = "uses a local directory as its --store"
		advice = ". Copy the directory's files there under the same names, or add --store.shared if it is the same directory on every node"
	}
	return fmt.Errorf("node %d %s: a node takes over another's tables, object topics and tiered segments by reading them from the "+
		"object store, so every node of a cluster needs the same bucket, such as s3://BUCKET%s", node, problem, advice)
}

func isUsable(view *meta.State, kind meta.StoreKind) bool {
	return kind == meta.StoreShared || (kind == meta.StoreNone && !streamhost.StoreInUse(view))
}

// checkPair refuses a cluster of two nodes unless both stores are usable.
func checkPair(view *meta.State, self int32, own meta.StoreKind, other int32, others meta.StoreKind) error {
	if !isUsable(view, own) {
		return storeError(self, own)
	}
	if !isUsable(view, others) {
		return storeError(other, others)
	}
	return nil
}

// checkStores refuses a node that would make a cluster in which some nodes could not read the others' objects. A member may return
// with the store that it had while no node has used one: [Member.CheckStore] keeps such a cluster to its disk topics.
func checkStores(view *meta.State, self int32, own meta.StoreKind) error {
	if previous, isMember := view.Broker(self); isMember && previous.Store == own && !streamhost.StoreInUse(view) {
		return nil
	}
	for b := range view.Brokers() {
		switch {
		case b.ID == self:
		case view.BrokerCount() == 1:
			return checkPair(view, self, own, b.ID, b.Store)
		case !isUsable(view, own):
			return storeError(self, own)
		}
	}
	return nil
}

// CheckStore returns why the cluster cannot begin to use its object store, or nil.
func (m *Member) CheckStore() error {
	view := m.o.Meta.View()
	for b := range view.Brokers() {
		if b.Store != meta.StoreShared && view.BrokerCount() > 1 && !streamhost.StoreInUse(view) {
			return storeError(b.ID, b.Store)
		}
	}
	return nil
}
