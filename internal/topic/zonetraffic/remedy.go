package zonetraffic

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// remedy returns the next step that keeps some traffic in its zone.
func remedy(t broker.Traffic, topics broker.Topics, nodes []broker.Node) string {
	topic, exists := topics.ByName(t.Topic)
	isInZone := func(id int32) bool {
		return slices.ContainsFunc(nodes, func(n broker.Node) bool { return n.ID == id && n.Rack == t.Rack })
	}
	switch {
	case !exists:
		return ""
	case t.Kind == broker.TrafficReplicate:
		return "replicas on disk need it; an object topic does not: tidemark topic move " + t.Topic + " --to object"
	case t.Kind == broker.TrafficRelay:
		return "see that node's log: it cannot read the store, or the records are compacted"
	case t.Kind == broker.TrafficShare:
		return "none: share groups read from the leader"
	case t.Kind == broker.TrafficConsume && strings.HasPrefix(t.ClientID, auth.NodeClientID):
		return "none: a node reads these from the leader, for a job or to measure a group's lag"
	case t.Kind == broker.TrafficConsume && !t.NamesRack:
		return "set client.rack in the consumer"
	case t.Kind == broker.TrafficProduce && strings.HasPrefix(t.ClientID, auth.NodeClientID):
		return "none: a node passes these on, and they came over HTTP or are too few to pay for the store's requests"
	case t.Rack == "":
		return "end the producer's client.id with ,rack=ZONE, or set " + broker.ZoneNetworks
	case !slices.ContainsFunc(nodes, func(n broker.Node) bool { return n.Rack == t.Rack }):
		return "run a node whose broker.rack is the client's zone"
	case t.Kind == broker.TrafficProduce && topic.Config.Storage.OnDisk():
		return "for records without keys, set partitioner.rack.aware=true in Java; for any, use an object topic with " + broker.ZoneWrites
	case isReadFromLeader(topic.Config):
		return "none: only the leader serves a compacted object topic or a changelog"
	case slices.ContainsFunc(topic.Partitions, func(p broker.Partition) bool { return !slices.ContainsFunc(p.Replicas, isInZone) }):
		return "give each partition a replica in every zone, with kafka-reassign-partitions"
	case t.Kind == broker.TrafficProduce:
		return "add the topic to the cluster's " + broker.ZoneWrites + ", and give the producer a client.id of its own"
	}
	return "none is needed if it passes: the zone's replica was unavailable, or a node runs a release before 0.9.0"
}

func isReadFromLeader(c topicconfig.Config) bool {
	return c.Storage == topicconfig.StorageChangelog || (c.Storage == topicconfig.StorageObject && c.CleanupPolicy.Compacts())
}
