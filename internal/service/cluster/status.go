package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// Status summarizes the metadata.
func (m *Member) Status() clusterstatus.Status {
	view := m.o.Meta.View()
	s := clusterstatus.Status{Controller: m.ControllerID(), Stale: m.o.Member.Regaining(), AnsweredBy: new(m.o.Env.NodeID)}
	for _, link := range placement.BrokenLinks(view) {
		s.BrokenLinks = append(s.BrokenLinks, clusterstatus.Link{From: link.From, To: link.To})
	}
	leaders, replicas, buckets := map[int32]int{}, map[int32]int{}, map[int32]int{}
	count := func(n *int, is bool) {
		if is {
			*n++
		}
	}
	for t := range view.Topics() {
		minInSync := m.o.Catalog.MinInSync(view, t)
		for _, a := range t.Assignments() {
			inSync := 0
			for _, node := range a.Replicas {
				replicas[node]++
				count(&inSync, placement.Electable(view, a, node))
			}
			leaders[view.Leader(a)]++
			s.Partitions++
			count(&s.UnderReplicated, inSync < len(a.Replicas)-len(a.Adding))
			count(&s.UnderMinInSync, inSync < placement.MinInSync(a, minInSync))
			count(&s.Reassigning, len(a.Target) > 0)
		}
	}
	s.Offline = leaders[-1]
	s.SharingRacks = placement.SharingRacks(view)
	withoutStore := map[int32]bool{}
	for b := range view.Brokers() {
		withoutStore[b.ID] = b.Alive() && placement.StoreReportOf(view, b.ID).Failing()
	}
	unserved := map[int32]int{}
	for id, b := range placement.AllBuckets(view) {
		owner, known := view.Broker(b.Node)
		stream, _ := view.Stream(b.Stream)
		buckets[b.Node]++
		s.Buckets++
		served := (stream.Opened && int32(stream.Node) == b.Node) || (!stream.Opened && view.OpensOnDemand(id.Table))
		if !known || !owner.Alive() || !served || withoutStore[b.Node] || tablethost.Damaged(view, id) {
			unserved[b.Node]++
		}
	}
	for node, led := range buckets {
		s.OfflineBuckets += max(unserved[node], min(reportedOffline(view, node), led))
	}
	drained := placement.Drained(view)
	for b := range view.Brokers() {
		s.Nodes = append(s.Nodes, clusterstatus.Node{
			ID: b.ID, State: b.State.String(), Drained: slices.Contains(drained, b.ID), Rack: b.Rack, Kafka: b.Kafka[0], Flight: b.Flight,
			Leaders: leaders[b.ID], Replicas: replicas[b.ID], Buckets: buckets[b.ID], StoreUnreachable: withoutStore[b.ID],
			StoreSlow:   b.Alive() && !withoutStore[b.ID] && placement.StoreReportOf(view, b.ID).Slow(),
			DiskStalled: b.ID == m.o.Env.NodeID && m.disk.stalled.Load(),
		})
	}
	return s
}

// answerTimeout is how long a node may take to answer before it is reported as silent.
const answerTimeout = 3 * time.Second

// currentStatus is [Member.Status] after this node has read the metadata log to its end.
func (m *Member) currentStatus(ctx context.Context) clusterstatus.Status {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	err := m.o.Meta.CatchUp(ctx)
	s := m.Status()
	s.Stale = s.Stale || err != nil
	return s
}

// checkedStatus is [Member.Status] with the active nodes marked that do not answer, or whose disks do not.
func (m *Member) checkedStatus(ctx context.Context) clusterstatus.Status {
	asked := m.peers(m.o.Meta.View())
	disks := m.askDisks(ctx, answerTimeout)
	s := m.Status()
	for i, n := range s.Nodes {
		if slices.Contains(asked, n.ID) && n.Active() {
			disk, answered := disks[n.ID]
			s.Nodes[i].Silent = !answered
			s.Nodes[i].DiskStalled = disk.Stalled
		}
	}
	return s
}

func (m *Member) metrics() observe.ClusterState {
	s := m.Status()
	state := observe.ClusterState{
		Controller: m.o.Meta.Leads(), Nodes: len(s.Nodes), Offline: s.Offline, UnderReplicated: s.UnderReplicated,
		UnderMinInSync: s.UnderMinInSync, Reassigning: s.Reassigning, OfflineBuckets: s.OfflineBuckets,
	}
	for _, n := range s.Nodes {
		if n.Active() {
			state.ActiveNodes++
		}
		if n.ID == m.o.Env.NodeID {
			state.Leaders = n.Leaders
		}
	}
	return state
}
