package grouphost

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/service"
	"github.com/tidemark-io/tidemark/internal/group/txn"
)

func TestALostMarkerIsReplacedByTheKnownOutcomeOrByAnAbort(t *testing.T) {
	const end, writtenMs = 10, 1000
	at := txn.Partition{Topic: "remote"}
	here, same, bumped := []txn.Partition{at}, txn.Producer{ID: 7, Epoch: 3}, txn.Producer{ID: 7, Epoch: 4}
	for name, c := range map[string]struct {
		state txn.State
		want  string
	}{
		"committed":                     {txn.State{Producer: same, Status: txn.CompleteCommit, StartedMs: writtenMs}, "commit"},
		"committed with a new epoch":    {txn.State{Producer: bumped, Status: txn.CompleteCommit, EpochBumped: true}, "commit"},
		"aborted":                       {txn.State{Producer: same, Status: txn.CompleteAbort}, "abort"},
		"a later one is committed":      {txn.State{Producer: same, Status: txn.CompleteCommit, StartedMs: writtenMs + 1}, "abort"},
		"one of a later epoch is":       {txn.State{Producer: txn.Producer{ID: 7, Epoch: 5}, Status: txn.CompleteCommit, EpochBumped: true}, "abort"},
		"the producer was replaced":     {txn.State{Producer: bumped, Status: txn.Empty}, "abort"},
		"a later one is open elsewhere": {txn.State{Producer: same, Status: txn.Ongoing}, "abort"},
		"it is still open":              {txn.State{Producer: same, Status: txn.Ongoing, Partitions: here}, ""},
		"it is being committed":         {txn.State{Producer: same, Status: txn.PrepareCommit, Partitions: here}, ""},
		"a later one is being committed": {
			txn.State{Producer: same, Status: txn.PrepareCommit, Partitions: here, StartedMs: writtenMs + 1}, "abort",
		},
	} {
		t.Run(name, func(t *testing.T) {
			var h TxnHost
			written := ""
			h.shortened.ends = map[txn.Partition]int64{at: end}
			h.options.Env = &service.Env{NodeID: 1, Log: slog.New(slog.DiscardHandler)}
			h.options.Topics = func() broker.Topics { return leaders{byTopic: map[string]int32{at.Topic: 2}} }
			h.options.Request = func(_ context.Context, _ int32, request kmsg.Request) (kmsg.Response, error) {
				if markers, isWrite := request.(*kmsg.WriteTxnMarkersRequest); isWrite {
					written += map[bool]string{true: "commit", false: "abort"}[markers.Markers[0].Committed]
					return markerAnswer([]int16{0}), nil
				}
				answer := kmsg.DescribeProducersResponseTopicPartition{ActiveProducers: []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					{ProducerID: 7, ProducerEpoch: 3, LastTimestamp: writtenMs, CurrentTxnStartOffset: end - 1},
					{ProducerID: 8, CurrentTxnStartOffset: end}, // it began after the loss
				}}
				return &kmsg.DescribeProducersResponse{Topics: []kmsg.DescribeProducersResponseTopic{
					{Partitions: []kmsg.DescribeProducersResponseTopicPartition{answer}},
				}}, nil
			}
			record := txn.Record{ID: "till", State: &c.state}
			open, err := h.openBelow(t.Context(), at, end)
			require.NoError(t, err)
			require.Len(t, open, 1)
			require.NoError(t, h.endUnlessCoordinated(t.Context(), open[0], []txn.Record{record}))
			if c.state.Status == txn.PrepareCommit {
				require.NoError(t, h.abortEarlier(t.Context(), record))
			}
			require.Equal(t, c.want, written)
		})
	}
}
