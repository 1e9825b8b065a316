package integration

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTable_TheChangelogOfAClosedTableIsReadWithoutOpeningItAndFollowedOnceItOpens(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema, topic = "id int64, n int64", "default.t"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1})
		f.write(schema, "[1,1]")
		f.restart()

		consumer, err := newKafkaClient(kgo.SeedBrokers(f.machine.Addr()), kgo.ConsumeTopics(topic))
		require.NoError(t, err)
		defer consumer.Close()
		nextOffset := func() int64 {
			fetches := consumer.PollRecords(f.ctx, 1)
			require.NoError(t, fetches.Err())
			return fetches.Records()[0].Offset
		}
		require.Zero(t, nextOffset())
		ends, err := kadm.NewClient(consumer).ListEndOffsets(f.ctx, topic)
		require.NoError(t, err)
		require.EqualValues(t, 1, ends[topic][0].Offset)
		tail, err := f.Read(f.ctx, "kafka."+topic, tableclient.ReadOptions{Columns: []string{"offset"}, Follow: true})
		require.NoError(t, err)
		defer tail.Release()
		require.Equal(t, "[0]", f.next(tail, 1))
		require.Equal(t, "[1,1]", f.lookup("id int64", "[1]"))

		f.write(schema, "[2,2]")
		require.EqualValues(t, 1, nextOffset())
		require.Equal(t, "[1]", f.next(tail, 1))
	})
}
