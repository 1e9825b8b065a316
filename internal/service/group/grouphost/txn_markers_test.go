package grouphost

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// leaders has the leader of each topic's only partition.
type leaders struct {
	backend.Topics
	byTopic     map[string]int32
	recreations byte
}

func (l leaders) ByName(name string) (*backend.Topic, bool) {
	leader, ok := l.byTopic[name]
	return &backend.Topic{Name: name, ID: l.id(name), Partitions: []backend.Partition{{Leader: leader}}}, ok
}

func (l leaders) ByID(id backend.TopicID) (*backend.Topic, bool) {
	for name := range l.byTopic {
		if l.id(name) == id {
			return l.ByName(name)
		}
	}
	return nil, false
}

func (l leaders) id(name string) backend.TopicID { return backend.TopicID{name[0], l.recreations} }

func markerAnswer(codes []int16) *kmsg.WriteTxnMarkersResponse {
	var topic kmsg.WriteTxnMarkersResponseMarkerTopic
	for _, code := range codes {
		topic.Partitions = append(topic.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{ErrorCode: code})
	}
	return &kmsg.WriteTxnMarkersResponse{Markers: []kmsg.WriteTxnMarkersResponseMarker{{Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{topic}}}}
}

func TestAMarkerIsRetriedUnlessItIsWrittenOrKnownToBeNeedless(t *testing.T) {
	for name, c := range map[string]struct {
		topic   string
		codes   []int16
		network error
		retried string // the cause
	}{
		"written":                {topic: "remote", codes: []int16{0}},
		"ended by a newer epoch": {topic: "remote", codes: []int16{kerr.InvalidProducerEpoch.Code}},
		"deleted topic":          {topic: "unknown"},
		"stale metadata":         {topic: "unknown", network: errors.New("cut off"), retried: "cut off"},
		"unreachable leader":     {topic: "remote", network: errors.New("cut off"), retried: "cut off"},
		"former leader":          {topic: "remote", codes: []int16{kerr.NotLeaderForPartition.Code}, retried: "NOT_LEADER"},
		"incomplete answer":      {topic: "remote", retried: "answered for 0 of 1"},
		"no leader":              {topic: "offline", retried: "LEADER_NOT_AVAILABLE"},
	} {
		t.Run(name, func(t *testing.T) {
			var h TxnHost
			h.options.Env = &service.Env{NodeID: 1}
			h.options.Topics = func() backend.Topics { return leaders{byTopic: map[string]int32{"remote": 2, "offline": -1}} }
			h.options.SyncMetadata = func(context.Context) error { return c.network }
			h.options.Request = func(context.Context, int32, kmsg.Request) (kmsg.Response, error) {
				return markerAnswer(c.codes), c.network
			}
			partitions := []txn.Partition{{Topic: c.topic}}
			failed, cause := h.attemptMarkers(t.Context(), "x", partition.Marker{EpochBumped: true}, partitions)
			if c.retried == "" {
				require.Empty(t, failed)
			} else {
				require.Equal(t, partitions, failed)
				require.ErrorContains(t, cause, c.retried)
			}
		})
	}
}
