package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

func TestCluster_AnOfflinePartitionDoesNotHideTheOffsetsOfOthers(t *testing.T) {
	machines := nodetest.NewCluster(t, 2)
	machines[1].Start()
	machines[0].Start()
	kc, err := kgo.NewClient(kgo.SeedBrokers(machines[0].Addr()), kgo.RequestRetries(0), kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	defer kc.Close()
	_, err = kadm.NewClient(kc).CreateTopic(t.Context(), 2, 1, nil, "t")
	require.NoError(t, err)
	machines[1].CutPower(nodetest.Cut{})
	require.Eventually(t, func() bool {
		ends, err := kclient.AskOffsets(t.Context(), kc, "t", []int32{0, 1}, kclient.LatestTime, false)
		served, offline := ends[0], ends[1]
		if served.Err != nil {
			served, offline = offline, served
		}
		return err == nil && served.Err == nil && offline.Err == kerr.LeaderNotAvailable
	}, time.Minute, 20*time.Millisecond)
}
