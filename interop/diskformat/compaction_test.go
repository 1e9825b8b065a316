package diskformat

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Both cleaners get the same directory. Then Kafka recovers and serves what ours left.
func TestOurCleanerAndKafkasLeaveTheSameRecords(t *testing.T) {
	ctx := harness.Limited(t, 6*time.Minute)
	dirty := t.TempDir()
	end := writeDirtyLog(t, dirty)
	ours, err := harness.Maker.New(t.TempDir(), "--log.cleaner.backoff.ms", "50")
	require.NoError(t, err)
	kafka, err := server.NewKafka(harness.Install, server.KafkaOptions{Dir: t.TempDir(), Settings: map[string]string{
		"log.cleaner.backoff.ms": "50", "broker.session.timeout.ms": "9000",
	}})
	require.NoError(t, err)
	clean := func(s *server.Server, logs map[string]string) {
		require.NoError(t, s.Start(ctx))
		t.Cleanup(func() { _ = s.Kill() })
		c := harness.Client(t, kgo.SeedBrokers(s.Addr()), kgo.MetadataMinAge(100*time.Millisecond))
		for topic := range logs {
			_, err := kadm.NewClient(c).CreateTopic(ctx, 1, 1, map[string]*string{"cleanup.policy": new("compact")}, topic)
			require.NoError(t, err)
			require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte("the directory exists")}).FirstErr())
		}
		require.NoError(t, s.Stop(ctx))
		for topic, dir := range logs {
			replaceLog(t, filepath.Join(s.DataDir(), topic+"-0"), dir)
		}
		require.NoError(t, os.Remove(filepath.Join(s.DataDir(), ".kafka_cleanshutdown")))
		require.NoError(t, s.Start(ctx))
		for topic := range logs {
			require.Eventually(t, func() bool { return s.CleanBelow(topic, 0) == end-1 }, 2*time.Minute, 50*time.Millisecond, topic)
		}
	}
	read := func(s *server.Server, topic string, isolation kgo.IsolationLevel) (seen []string) {
		c := harness.Client(t, kgo.SeedBrokers(s.Addr()), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords())
		for next := int64(0); next < end; {
			fetches := c.PollFetches(ctx)
			require.NoError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) {
				seen = append(seen, fmt.Sprintf("%d at %d: %q=%q, null %v, headers %q, producer %d, codec %d",
					r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Value == nil, r.Headers, r.ProducerID, r.Attrs.CompressionType()))
				next = r.Offset + 1
			})
		}
		return seen
	}

	clean(ours, map[string]string{"dirty": dirty})
	clean(kafka, map[string]string{"dirty": dirty, "ours": filepath.Join(ours.DataDir(), "dirty-0")})
	for _, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
		want := read(kafka, "dirty", isolation)
		require.Less(t, len(want), int(end/3))
		require.Equal(t, want, read(ours, "dirty", isolation))
		require.Equal(t, want, read(kafka, "ours", isolation))
	}
}

// writeDirtyLog writes values, tombstones, records without a key and interleaved transactions in every codec. Only the last
// record is in the active segment. It returns the log end.
func writeDirtyLog(t *testing.T, dir string) int64 {
	env, config := kafkalog.NewEnv(kafkalog.EnvOptions{}), kafkalog.DefaultConfig()
	config.SegmentBytes = 16 << 10
	l, err := kafkalog.Open(env, dir, kafkalog.Options{Config: config})
	require.NoError(t, err)
	rng, now, sequences := rand.New(rand.NewPCG(3, 4)), time.Now().UnixMilli(), map[int64]int32{}
	write := func(id int64, records int) { // producer 0 is none, 1 is idempotent, the others are transactional
		b := batch.NewBuilder(batch.BuilderOptions{
			Codec: batch.Codec(rng.IntN(5)), HasProducer: id > 0, ProducerID: id, BaseSequence: sequences[id], Transactional: id > 1,
		})
		for range records {
			key, value := fmt.Append(nil, "key-", rng.IntN(300)), fmt.Append(nil, rng.Uint64())
			switch rng.IntN(20) {
			case 0:
				key = nil
			case 1:
				key, value = []byte{}, []byte{}
			case 2, 3, 4:
				value = nil
			}
			b.Add(now-rng.Int64N(60_000), key, value, batch.RecordHeader{Key: "h", Value: key})
		}
		built, err := b.Build()
		require.NoError(t, err)
		_, err = l.Append(built, kafkalog.AppendOptions{})
		require.NoError(t, err)
		sequences[id] += int32(records)
	}
	finish := func(id int64) {
		marker := batch.EndMarker(batch.EndMarkerOptions{ProducerID: id, Commit: rng.IntN(2) == 0, Timestamp: now})
		_, err := l.Append(marker, kafkalog.AppendOptions{Origin: kafkalog.Coordinator})
		require.NoError(t, err)
	}
	for range 600 {
		if id := rng.Int64N(4); id > 1 && rng.IntN(3) == 0 {
			finish(id)
		} else {
			write(id, 1+rng.IntN(10))
		}
	}
	finish(2)
	finish(3)
	_, err = l.Roll()
	require.NoError(t, err)
	write(0, 1)
	require.NoError(t, env.Close())
	return l.LogEnd()
}
