package topicview

import (
	"cmp"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/placement"
	"github.com/tidemark-io/tidemark/meta"
)

// placeOnBrokers fills in the leaders and replicas of a cluster's topic.
func placeOnBrokers(s *meta.State, from *meta.Topic, to *broker.Topic) {
	for i := range to.Partitions {
		p := &to.Partitions[i]
		if to.Config.Storage.OnDisk() {
			a := from.Assignment(int32(i))
			p.Leader, p.Replicas, p.InSync, p.Adding = s.Leader(a), a.Replicas, a.InSync, a.Adding
			p.Eligible = a.Eligible
			if len(a.Target) > 0 {
				p.Removing = placement.Removing(a)
			}
		}
		for _, node := range p.Replicas {
			if b, ok := s.Broker(node); !ok || !b.Alive() {
				p.Offline = append(p.Offline, node)
			}
		}
		if !to.Config.Storage.OnDisk() && p.Offline != nil {
			p.Leader = -1
		}
	}
}

// MinInSync returns a topic's min.insync.replicas.
func (c *Catalog) MinInSync(s *meta.State, t *meta.Topic) int {
	return int(c.Topic(s, t).Config.MinInsyncReplicas)
}

// Drained returns the nodes that administrators have drained.
func Drained(s *meta.State) []int32 {
	all, _ := readNodeSettings(s, allNodesKey) // the reconciler reports unreadable settings
	return all.Drained()
}

// NodeSetting returns the value of a dynamic setting on any node, or "".
func NodeSetting(s *meta.State, node int32, name string) string {
	all, _ := readNodeSettings(s, allNodesKey)
	own, _ := readNodeSettings(s, nodeSettingsKey(node))
	return cmp.Or(own.Settings[name], all.Settings[name])
}
