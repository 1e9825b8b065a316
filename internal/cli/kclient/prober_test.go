package kclient

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAnEmptyFetchProvesNothingIfItWasThrottledOrHeld(t *testing.T) {
	for name, test := range map[string]struct {
		throttle int32
		took     time.Duration
		empty    bool
	}{"gap": {empty: true}, "quota": {throttle: 1}, "slow store": {took: 500 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			require.NoError(t, err)
			defer cluster.Close()
			cluster.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) { //nolint:staticcheck // kfake's signature
				cluster.KeepControl()
				resp := req.ResponseKind().(*kmsg.FetchResponse)
				resp.ThrottleMillis = test.throttle
				resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{HighWatermark: 5}}}}
				return resp, nil, true
			})
			kc, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
			require.NoError(t, err)
			defer kc.Close()
			about, err := TopicDetail(t.Context(), kadm.NewClient(kc), "t")
			require.NoError(t, err)
			p := NewProber(kc, about, false)
			p.since = func(time.Time) time.Duration { return test.took }
			empty, err := p.Empty(t.Context(), 0, 0, 5)
			require.NoError(t, err)
			require.Equal(t, test.empty, empty)
		})
	}
}
