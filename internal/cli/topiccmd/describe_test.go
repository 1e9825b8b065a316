package topiccmd

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

func TestAPartitionThatIsNotServedIsDescribedLikeTheOthers(t *testing.T) {
	detail := kadm.PartitionDetail{Partition: 3, Leader: 1, LeaderEpoch: 2}
	require.Equal(t, describedPartition{Partition: 3, Leader: 1, LeaderEpoch: 2, Start: 4, End: 10, Records: 6},
		describePartition(detail, kclient.Listed{Offset: 4}, kclient.Listed{Offset: 10}))
	require.Equal(t, describedPartition{Partition: 3, Leader: 1, LeaderEpoch: 2, Start: -1, End: -1, Error: kerr.KafkaStorageError.Error()},
		describePartition(detail, kclient.Listed{Offset: 4}, kclient.Listed{Err: kerr.KafkaStorageError}))
}
