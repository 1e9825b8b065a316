package storecatalog

import (
	"errors"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/meta"
)

func TestLargeMetadataIsRenewedTwiceAfterARemovalAndOtherwiseRarely(t *testing.T) {
	state := meta.Empty()
	apply := func(commands ...meta.Command) {
		var err error
		state, err = Apply(state, commands...)
		require.NoError(t, err)
	}
	var schedule RenewalSchedule
	renewalsIn := func(periods int, outcome error) (count int) {
		for range periods {
			apply(meta.PutKv{Key: "lake/tables/1"})
			schedule.RunIfDue(state, func() error {
				count++
				return outcome
			})
		}
		return count
	}
	apply(meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: meta.NewestLevel},
		meta.RaiseLevel{Level: meta.NewestLevel, Nodes: []int32{1}}, meta.PutKv{Key: "security/credential/ana"})
	require.Equal(t, 12, renewalsIn(12, nil), "small metadata")

	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil))
	apply(meta.CreateTable{Name: "db.t", Kind: meta.LogTable, Partitioned: true, Buckets: manyStreams, Options: []byte("{}"), Schema: schema},
		meta.CreatePartition{Table: 1, Key: "a"}, meta.CreatePartition{Table: 1, Key: "b"})
	require.Equal(t, 2, renewalsIn(12, nil))

	for _, removal := range []meta.Command{meta.DropPartition{Table: 1, Partition: 1}, meta.DeleteKv{Key: "security/credential/ana"}} {
		apply(removal)
		require.Equal(t, 3, renewalsIn(3, errors.New("denied")))
		require.Equal(t, 2, renewalsIn(2, nil))
		require.Zero(t, renewalsIn(2, nil))
	}
}
