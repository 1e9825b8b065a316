package zonetraffic

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Cluster is the present state, so that no remedy advises what has been done since the traffic was counted.
type Cluster struct {
	Topics   backend.Topics
	Nodes    []backend.Node
	Settings backend.NodeOverrides // of all nodes
}

// remedy returns the next step that keeps some traffic in its zone.
func (c Cluster) remedy(t backend.Traffic) string {
	topic, exists := c.Topics.ByName(t.Topic)
	isOfNode := strings.HasPrefix(t.ClientID, auth.NodeClientID)
	switch {
	case !exists:
		return ""
	case t.Kind == backend.TrafficReplicate && topic.Config.Storage.OnDisk():
		return "replicas on disk need it; an object topic does not: tidemark topic move " + t.Topic + " --to object"
	case t.Kind == backend.TrafficReplicate:
		return "none is needed: the topic has moved to the object store"
	case t.Kind == backend.TrafficRelay:
		return "see that node's log: it cannot read the store, or the records are compacted"
	case t.Kind == backend.TrafficShare:
		return "none: share groups read from the leader"
	case t.Kind == backend.TrafficConsume && isOfNode:
		return "none: a node reads these from the leader, for a job or to measure a group's lag"
	case isOfNode:
		return "none: a node passes these on, and they came over HTTP or are too few to pay for the store's requests"
	case t.Kind == backend.TrafficConsume:
		return c.consumerRemedy(t, topic)
	}
	return c.producerRemedy(t, topic)
}

func (c Cluster) consumerRemedy(t backend.Traffic, topic *backend.Topic) string {
	hasProxy := t.Rack != "" && isRelayed(topic.Config) && c.Settings.HasZoneWrites(topic.Name) && !c.Settings.IsZoneTool(t.ClientID)
	switch {
	case isServedByLeader(topic.Config):
		return "only the leader serves this topic: run a member of the group in each zone, with client.rack"
	case !t.NamesRack && !hasProxy && isRelayed(topic.Config):
		return "set client.rack in the consumer; if it has none, end its client.id with ,rack=ZONE and list the topic in " + backend.ZoneWrites
	case !t.NamesRack && !hasProxy:
		return "set client.rack in the consumer"
	}
	return c.placementRemedy(t.Rack, topic)
}

func (c Cluster) producerRemedy(t backend.Traffic, topic *backend.Topic) string {
	isKnownTool := backend.NodeOverrides{}.IsZoneTool(t.ClientID)
	switch {
	case isServedByLeader(topic.Config):
		return "none: only the leader takes the records of a compacted object topic"
	case isKnownTool:
		return "none: this tool is always told the real leaders"
	case t.Rack == "":
		return "end the producer's client.id with ,rack=ZONE, or set " + backend.ZoneNetworks
	case !c.hasNodeIn(t.Rack):
	case topic.Config.Storage.OnDisk():
		return "for records without keys, set client.rack and partitioner.rack.aware=true in Java; for any: tidemark topic move " + t.Topic + " --to object"
	case c.Settings.IsZoneTool(t.ClientID):
		return "remove the client from the cluster's " + backend.ZoneTools
	case !c.Settings.HasZoneWrites(topic.Name):
		return "add the topic to the cluster's " + backend.ZoneWrites
	}
	return c.placementRemedy(t.Rack, topic)
}

// placementRemedy is for a client whose own settings are right.
func (c Cluster) placementRemedy(zone string, topic *backend.Topic) string {
	isInZone := func(id int32) bool {
		return slices.ContainsFunc(c.Nodes, func(n backend.Node) bool { return n.ID == id && n.Rack == zone })
	}
	switch {
	case !c.hasNodeIn(zone):
		return "correct the client's zone, or run a node whose broker.rack it is"
	case slices.ContainsFunc(topic.Partitions, func(p backend.Partition) bool { return !slices.ContainsFunc(p.Replicas, isInZone) }):
		return "give each partition a replica in every zone, with kafka-reassign-partitions"
	}
	return "none is needed if it passes: a setting is new to the client, the zone's replica was unavailable, or a node runs an earlier release"
}

func (c Cluster) hasNodeIn(zone string) bool {
	return slices.ContainsFunc(c.Nodes, func(n backend.Node) bool { return n.Rack == zone })
}

func isRelayed(c topicconfig.Config) bool {
	return c.Storage == topicconfig.StorageObject && !c.CleanupPolicy.Compacts()
}

func isServedByLeader(c topicconfig.Config) bool { return !c.Storage.OnDisk() && !isRelayed(c) }
