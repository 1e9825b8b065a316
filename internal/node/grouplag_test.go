package node_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// endTransactions writes markers to the end of a log while the node is stopped, as a broker with transactions leaves them.
func endTransactions(t *testing.T, m *nodetest.Machine, dir string, count int) {
	t.Helper()
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: m.FS})
	l, err := kafkalog.Open(env, dir, kafkalog.Options{Clean: true})
	require.NoError(t, err)
	for i := range count {
		marker := batch.EndMarker(batch.EndMarkerOptions{ProducerID: int64(100 + i), Commit: i%2 == 0, Timestamp: 1000})
		_, err := l.Append(marker, kafkalog.AppendOptions{Origin: kafkalog.Coordinator})
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	require.NoError(t, env.Close())
}

func TestF40_WhereOnlyMarkersFollowTheMetricsAndTheStatusPageShowNoLag(t *testing.T) {
	m := machine(t)
	m.Start()
	c := client(t, m)
	createTopic(t, c, 3, nil, "orders")
	for partition := range int32(3) {
		for range 4 {
			produce(t, c, "orders", partition, "x")
		}
	}
	m.Stop()
	for partition, markers := range []int{3, 16, 100} {
		endTransactions(t, m, fmt.Sprintf("%s/orders-%d", nodetest.DataDir, partition), markers)
	}
	m.Start()
	for group, test := range map[string]struct {
		partition int32
		committed int64
		lag       int
	}{
		"done":              {0, 4, 0},
		"among-the-markers": {0, 6, 0},
		"at-the-end":        {0, 7, 0},
		"behind":            {0, 3, 4}, // as Kafka counts it
		"done-before-many":  {1, 4, 0},
		"several-reads":     {2, 4, 0},
	} {
		t.Run(group, func(t *testing.T) {
			var offsets kadm.Offsets
			for partition, at := range []int64{7, 20, 104} { // the ends
				if int32(partition) == test.partition {
					at = test.committed
				}
				offsets.AddOffset("orders", int32(partition), at, -1)
			}
			require.NoError(t, kadm.NewClient(c).CommitAllOffsets(within(t), group, offsets))
			require.Contains(t, metric(t, m, "tidemark_group_lag_records"),
				fmt.Sprintf("tidemark_group_lag_records{group=%q} %d\n", group, test.lag))
			_, body := get(t, m.HTTPAddr(), "/status")
			require.Contains(t, body, fmt.Sprintf(`"name":%q,"state":"Empty","members":0,"lag":%d,"max_lag":%d}`, group, test.lag, test.lag))
		})
	}
}
