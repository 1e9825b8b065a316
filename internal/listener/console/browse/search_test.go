package browse_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/listener/console/browse"
)

// rig searches a topic through a connection that can fail one fetch.
type rig struct {
	t       *testing.T
	client  *kgo.Client
	topic   kadm.TopicDetail
	failIn  int   // fetches until the one that fails
	asked   int32 // bytes
	reports int
}

func newRig(t *testing.T, partitions, records int32) *rig {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t"))
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	var all []*kgo.Record
	for i := range records {
		all = append(all, &kgo.Record{Topic: "t", Partition: i % partitions, Value: []byte("v")})
	}
	require.NoError(t, client.ProduceSync(t.Context(), all...).FirstErr())
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "t")
	require.NoError(t, err)
	return &rig{t: t, client: client, topic: topics["t"]}
}

func (r *rig) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	for _, p := range req.(*kmsg.FetchRequest).Topics[0].Partitions {
		r.asked += p.PartitionMaxBytes
	}
	resp, err := r.client.SeedBrokers()[0].Request(ctx, req)
	r.failIn--
	if r.failIn == 0 && err == nil {
		resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
	}
	return resp, err
}

func (r *rig) search(q browse.Query, maxBytes int64) (offsets []int64, done *browse.Result) {
	broker := func(int32) kmsg.Requestor { return r }
	require.NoError(r.t, browse.Run(r.t.Context(), kadm.NewClient(r.client), broker, r.topic, q, maxBytes, func(e browse.Event) error {
		done = e.Done
		if e.Record != nil {
			offsets = append(offsets, e.Record.Offset)
		} else if e.Progress != nil {
			r.reports++
		}
		return nil
	}))
	return offsets, done
}

func TestAFailedFetchLosesNoRecordOfASearchOrATail(t *testing.T) {
	r := newRig(t, 1, 5)
	for failing := 1; failing <= 2; failing++ {
		for oldest, want := range map[bool][]int64{true: {0, 1, 2, 3, 4}, false: {4, 3, 2, 1, 0}} {
			r.failIn = failing
			first, done := r.search(browse.Query{Oldest: oldest}, 100)
			require.Len(t, done.Warnings, 1)
			second, _ := r.search(browse.Query{Oldest: oldest, Rest: done.Rest}, 100)
			require.Equal(t, want, append(first, second...))
		}
		r.failIn = failing
		_, done := r.search(browse.Query{Since: map[int32]int64{0: 1}}, 100)
		again, _ := r.search(browse.Query{Since: done.Ends}, 100)
		require.Equal(t, []int64{4, 3, 2, 1}, again)
	}
}

func TestTheFirstStepOfASearchIsBoundedAndReportsProgress(t *testing.T) {
	r := newRig(t, 40, 40)
	first, done := r.search(browse.Query{}, 1)
	require.NotEmpty(t, done.Rest)
	require.Positive(t, r.reports)
	second, done := r.search(browse.Query{Rest: done.Rest}, 1)
	require.Empty(t, done.Rest)
	require.Len(t, append(first, second...), 40)
	require.Less(t, r.asked, int32(1<<20))
}
