package broker

import (
	"encoding/json"
	"slices"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/topic/trafficapi"
)

// TrafficKind says why records were sent.
type TrafficKind string

// The kinds of traffic.
const (
	TrafficProduce   TrafficKind = "produce"
	TrafficConsume   TrafficKind = "consume"
	TrafficShare     TrafficKind = "share"     // to a member of a share group
	TrafficReplicate TrafficKind = "replicate" // to a follower on disk
	TrafficRelay     TrafficKind = "relay"     // to a [Relay] that could not use the store
)

// Traffic describes the records of one topic in a request or a response.
type Traffic struct {
	Kind     TrafficKind
	Topic    string
	ClientID string
	// Rack is the client's, as in [RequestDone]. NamesRack says that its fetch had that rack, and not only its client id.
	Rack      string
	NamesRack bool
	Bytes     int64
}

// trafficOf returns the request's client, for the caller to fill in.
func (c *call) trafficOf(kind TrafficKind) Traffic {
	return Traffic{Kind: kind, ClientID: c.clientID, Rack: c.conn.rack}
}

// report emits the traffic of a topic, if there was any.
func (t Traffic) report(s *Server, topic string, bytes int64) {
	if bytes > 0 {
		t.Topic, t.Bytes = topic, bytes
		s.events.Traffic(t)
	}
}

// reportTraffic counts the batches of the topics that exist and that the client may write, whether or not their logs took them.
func (p *producing) reportTraffic() {
	traffic := p.trafficOf(TrafficProduce)
	for i, found := range p.found {
		if found.unknown != nil {
			continue
		}
		var bytes int64
		for _, sent := range p.req.Topics[i].Partitions {
			if !p.isFromProxy || tagged(&sent.UnknownTags, StagedTag) == nil {
				bytes += int64(len(sent.Records))
			}
		}
		traffic.report(p.server, found.topic.Name, bytes)
	}
}

func (f *fetchAnswer) trafficKind() TrafficKind {
	switch {
	case f.replica:
		return TrafficReplicate
	case f.follower:
		return TrafficRelay
	}
	return TrafficConsume
}

func (f *fetchAnswer) reportTraffic(s *Server) {
	for from := 0; from < len(f.items); {
		to := f.topicEnd(from)
		var bytes int64
		for i := from; i < to; i++ {
			bytes += f.items[i].found.size
		}
		f.traffic.report(s, f.items[from].topic, bytes)
		from = to
	}
}

func (f *shareFetchAnswer) reportTraffic(s *Server) {
	topics := s.backend.Topics()
	for _, items := range f.byTopic() {
		var bytes int64
		for _, it := range items {
			bytes += int64(len(it.acquired.Batches))
		}
		if t, exists := topics.ByID(items[0].id.Topic); exists {
			f.traffic.report(s, t.Name, bytes)
		}
	}
}

// zoneTraffic answers the tagged field [trafficapi.Tag] of DescribeCluster.
func (c *call) zoneTraffic() []byte {
	b := c.server.backend
	flows := slices.DeleteFunc(c.server.options.ZoneTraffic(b.Topics(), b.Nodes(c.conn.info.Via)), func(f trafficapi.Flow) bool {
		return f.Topic != "" && !c.allowed(auth.Describe, auth.Topic(f.Topic))
	})
	encoded, _ := json.Marshal(flows) // plain data
	return encoded
}
