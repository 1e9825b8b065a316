package broker

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func TestAlterReplicaLogDirsSucceedsOnlyForAReplicaThatIsThereAlready(t *testing.T) {
	r := newRig(t)
	r.topic("a", 2, nil)
	r.backend.setPartition("a", 1, backend.Partition{Leader: testNode + 1})
	c := r.dial()
	for dir, wanted := range map[string][]int16{
		"/abs/data/":   {codeNone, codeReplicaNotAvailable, codeUnknownTopicOrPartition},
		ObjectStoreDir: {codeLogDirNotFound, codeLogDirNotFound, codeUnknownTopicOrPartition},
		"/elsewhere":   {codeLogDirNotFound, codeLogDirNotFound, codeLogDirNotFound},
	} {
		req := at(2, kmsg.NewPtrAlterReplicaLogDirsRequest())
		req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{
			Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: "a", Partitions: []int32{0, 1, 2}}},
		}}
		var codes []int16
		for _, p := range do[*kmsg.AlterReplicaLogDirsResponse](c, req).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		require.Equal(t, wanted, codes, dir)
	}
}
