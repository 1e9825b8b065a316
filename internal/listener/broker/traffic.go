package broker

import (
	"encoding/json"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// trafficOf returns the request's client, for the caller to fill in.
func (c *call) trafficOf(kind backend.TrafficKind) backend.Traffic {
	return backend.Traffic{Kind: kind, ClientID: c.clientID, Rack: c.conn.rack}
}

// reportTraffic emits the traffic of a topic, if there was any.
func (s *Server) reportTraffic(t backend.Traffic, topic string, bytes int64) {
	if bytes > 0 {
		t.Topic, t.Bytes = topic, bytes
		s.events.Traffic(t)
	}
}

// reportTraffic counts the batches of the topics that exist and that the client may write, whether or not their logs took them.
func (p *producing) reportTraffic() {
	traffic := p.trafficOf(backend.TrafficProduce)
	for i, found := range p.found {
		if found.unknown != nil {
			continue
		}
		var bytes int64
		for _, sent := range p.req.Topics[i].Partitions {
			if !p.isFromProxy || backend.Tagged(&sent.UnknownTags, kafkaext.StagedTag) == nil {
				bytes += int64(len(sent.Records))
			}
		}
		p.server.reportTraffic(traffic, found.topic.Name, bytes)
	}
}

func (f *fetchAnswer) trafficKind() backend.TrafficKind {
	switch {
	case f.replica:
		return backend.TrafficReplicate
	case f.follower:
		return backend.TrafficRelay
	}
	return backend.TrafficConsume
}

func (f *fetchAnswer) reportTraffic(s *Server) {
	for from := 0; from < len(f.items); {
		to := f.topicEnd(from)
		var bytes int64
		for i := from; i < to; i++ {
			bytes += f.items[i].found.size
		}
		s.reportTraffic(f.traffic, f.items[from].topic, bytes)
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
			s.reportTraffic(f.traffic, t.Name, bytes)
		}
	}
}

// zoneTraffic answers the tagged field [kafkaext.TrafficTag] of DescribeCluster.
func (c *call) zoneTraffic() []byte {
	b := c.server.backend
	flows := slices.DeleteFunc(c.server.options.ZoneTraffic(b.Topics(), b.Nodes(c.conn.info.Via)), func(f trafficapi.Flow) bool {
		return f.Topic != "" && !c.allowed(auth.Describe, auth.Topic(f.Topic))
	})
	encoded, _ := json.Marshal(flows) // plain data
	return encoded
}
