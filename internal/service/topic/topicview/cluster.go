package topicview

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// placeOnBrokers fills in the leaders and replicas of a cluster's disk topic.
func placeOnBrokers(s *meta.State, from *meta.Topic, to *backend.Topic) {
	leastDefault := math.MaxInt32
	for i := range to.Partitions {
		p, a := &to.Partitions[i], from.Assignment(int32(i))
		leastDefault = min(leastDefault, placement.MinInSync(a, 0))
		p.Leader, p.Replicas, p.InSync, p.Adding = s.Leader(a), a.Replicas, a.InSync, a.Adding
		p.Eligible = a.Eligible
		p.Offline = offline(s, p.Replicas)
		if len(a.Target) > 0 {
			p.Removing = placement.Removing(a)
		}
	}
	if to.Config.ChosenMinInSync() == 0 { // tools compare it with the in-sync replicas of every partition
		to.Config.MinInsyncReplicas = int32(max(leastDefault, 1))
	}
}

func offline(s *meta.State, replicas []int32) (nodes []int32) {
	for _, node := range replicas {
		if b, ok := s.Broker(node); !ok || !b.Alive() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// listObjectReplicas fills in the replicas of a topic on tablets, whose partitions have the nodes of their buckets as leaders.
func listObjectReplicas(s *meta.State, state objectstate.State, drained []int32, t *backend.Topic) {
	factor := max(int(state.Replicas), 1)
	if state.Replicas == 0 && t.Config.Overridden(topicconfig.MinInSyncName) {
		factor = int(t.Config.MinInsyncReplicas)
	}
	// The setting blocks no write here, so a higher value would only raise alarms.
	t.Config.MinInsyncReplicas = min(t.Config.MinInsyncReplicas, int32(fewestReplicas(s, state, factor)))
	if !s.Clustered() {
		return
	}
	choice := placement.NewObjectReplicas(s, drained)
	choice.Relayed = placement.IsRelayed(t.Config)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		p.Replicas, p.Removing = choice.List(p.Leader, state.Assigned[int32(i)], factor)
		p.Offline = offline(s, p.Replicas)
		p.InSync = slices.DeleteFunc(slices.Clone(p.Replicas), func(node int32) bool { return slices.Contains(p.Offline, node) })
		if slices.Contains(p.Offline, p.Leader) {
			p.Leader = -1
		}
	}
}

// fewestReplicas returns a number of replicas that every partition of an object topic lists.
func fewestReplicas(s *meta.State, state objectstate.State, factor int) int {
	fewest := min(factor, max(s.BrokerCount(), 1))
	for _, nodes := range state.Assigned {
		fewest = min(fewest, len(nodes))
	}
	return fewest
}

// MinInSync returns a topic's min.insync.replicas, or 0 if it is not set; see [placement.MinInSync].
func (c *Catalog) MinInSync(s *meta.State, t *meta.Topic) int {
	return c.Topic(s, t).Config.ChosenMinInSync()
}

// NodeSetting returns the value of a dynamic setting on any node, or "".
func NodeSetting(s *meta.State, node int32, name string) string {
	all, _ := readNodeSettings(s, allNodesKey)
	own, _ := readNodeSettings(s, nodeSettingsKey(node))
	return cmp.Or(own.Settings[name], all.Settings[name])
}
