package mirrorfetch

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

func TestASourceWithoutTopicIDsIsFetchedByName(t *testing.T) {
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	require.NoError(t, err)
	defer source.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(source.ListenAddrs()...))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("a")}).FirstErr())

	answer, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	answer.Topics[0].TopicID = [16]byte{}
	source.ControlKey(int16(kmsg.Metadata), func(kmsg.Request) (kmsg.Response, error, bool) {
		source.KeepControl()
		return answer, nil, true
	})
	copier := New(Options{
		Source: client, Log: slog.New(slog.DiscardHandler), Fetched: func(int) {}, Failed: func(Partition, error) {},
		Connections: &Connections{}, OwesKeyCheck: func(Partition) bool { return false },
	})
	log := mirroredLog(t, "delete")
	copier.Assign([]Partition{{Log: log}}, 0)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { _ = copier.Run(ctx) })
	require.Eventually(t, func() bool { return log.Offsets().HighWatermark == 1 }, time.Minute, 5*time.Millisecond)
}

func TestAPartitionIsRoutedOnlyToTheTopicThatItWasCopiedFrom(t *testing.T) {
	p := Partition{Log: mirroredLog(t, "delete"), SourceID: [16]byte{1}}
	topic := &kmsg.MetadataResponseTopic{TopicID: [16]byte{1}, Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: 3, LeaderEpoch: 8}}}
	r, err := locate(p, topic)
	require.NoError(t, err)
	require.Equal(t, route{partition: p, broker: 3, sourceEpoch: 8, topicID: [16]byte{1}}, r)

	topic.Partitions[0].Leader = -1
	_, err = locate(p, topic)
	require.ErrorContains(t, err, "no leader")
	topic.TopicID = [16]byte{2}
	_, err = locate(p, topic)
	requireDiverged(t, err, "re-created")
}

func TestAPartitionIsFailingWhileItsFetchesGetNoAnswer(t *testing.T) {
	var s status
	state := func() string {
		p := mirrorapi.Partition{State: mirrorapi.Starting}
		s.report(&p)
		return p.State
	}
	s.fetched(5, 5, true)
	s.seen = s.seen.Add(-time.Hour)
	require.Equal(t, mirrorapi.Mirroring, state(), "it has waited for its rate")
	s.asked()
	s.waitingSince = s.waitingSince.Add(-maxSilence)
	require.Equal(t, mirrorapi.Failing, state())
	s.failed()
	s.asked()
	require.Equal(t, mirrorapi.Failing, state(), "also while the fetch is repeated")
	s.answered()
	s.fetched(5, 5, true)
	require.Equal(t, mirrorapi.Mirroring, state())
}
