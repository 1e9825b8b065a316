package clients

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/corpus"
	"github.com/tidemark-io/tidemark/interop/harness"
)

// compactedTransactions fills a topic whose segments end with markers, and waits until these have expired and the aborted records
// are gone. It returns the records that are left, without and with the markers.
func compactedTransactions(t *testing.T, topic string, onDisk bool) (left, withMarkers []corpus.Record) {
	ctx := harness.Limited(t, 3*time.Minute)
	settings := map[string]string{
		"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0",
	}
	active := int64(1) // records that no pass reaches
	if !onDisk {
		settings["tidemark.storage"] = "object"
		settings["segment.ms"] = "1"
		active = 0
	}
	harness.CreateTopics(t, settings, topic)
	uncompressed, large := kgo.ProducerBatchCompression(kgo.NoCompression()), strings.Repeat("x", 600_000) // a segment holds one
	transact := func(c *kgo.Client, key, value string, end kgo.TransactionEndTry) {
		require.NoError(t, c.BeginTransaction())
		require.NoError(t, c.ProduceSync(ctx, kgo.KeyStringRecord(key, value)).FirstErr())
		require.NoError(t, c.EndTransaction(ctx, end))
	}
	for i := range 4 { // each producer's last marker is kept for its epoch
		c := harness.Client(t, kgo.DefaultProduceTopic(topic), kgo.TransactionalID(fmt.Sprint(topic, i)), uncompressed)
		transact(c, fmt.Sprint("kept", i), large, kgo.TryCommit)
		transact(c, "counter", "aborted", kgo.TryAbort)
		transact(c, "counter", fmt.Sprint(i), kgo.TryCommit)
	}
	c := harness.Client(t, kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.KeepControlRecords(), kgo.DisableIdempotentWrite(), uncompressed)
	c.PauseFetchTopics(topic)
	var last *kgo.Record
	for i := range 4 { // passes that remove the data, give the markers a horizon, and remove them
		last = kgo.KeyStringRecord(fmt.Sprint("later", i), large)
		require.NoError(t, c.ProduceSync(ctx, last).FirstErr())
		require.Eventually(t, func() bool { return harness.Server.CleanBelow(topic, 0) > last.Offset-active }, time.Minute, 50*time.Millisecond)
	}
	c.ResumeFetchTopics(topic)
	for len(left) == 0 || left[len(left)-1].Offset < last.Offset {
		fetches := c.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		for _, r := range fetches.Records() {
			record := corpus.Record{Offset: r.Offset, Key: r.Key}
			withMarkers = append(withMarkers, record)
			if !r.Attrs.IsControl() {
				left = append(left, record)
			}
		}
	}
	return left, withMarkers
}

func offsetsAndKeys(records []corpus.Record) (all []string) {
	for _, r := range records {
		all = append(all, fmt.Sprintf("%d:%s", r.Offset, r.Key))
	}
	return all
}

func (js kafkaJS) read(t *testing.T, jobs []job) map[string][]corpus.Record {
	got := map[string][]corpus.Record{}
	for _, j := range jobs {
		// The script reads as a group, whose offsets may be there from another version of the client.
		_, err := kadm.NewClient(harness.Client(t)).DeleteGroups(harness.Limited(t, time.Minute), "read-"+j.Topic)
		require.NoError(t, err)
		var records []corpus.Record
		require.NoError(t, json.Unmarshal(js.run(t, nil, "read", j.Topic, fmt.Sprint(len(j.Records))), &records))
		got[j.Topic] = records
	}
	return got
}

func TestEveryClientReadsACompactedTransactionalTopic(t *testing.T) {
	var plain, marked []job
	for _, onDisk := range []bool{true, false} {
		if onDisk || harness.Maker.IsTidemark() {
			topic := fmt.Sprint("compacted-transactions-on-disk-", onDisk)
			left, withMarkers := compactedTransactions(t, topic, onDisk)
			require.Len(t, left, 9)
			plain = append(plain, job{Topic: topic, Codec: "none", MaxBytes: smallLimit, Records: left})
			marked = append(marked, job{Topic: topic, Codec: "none", MaxBytes: smallLimit, Records: withMarkers})
		}
	}

	readers := map[string]func(*testing.T, []job) map[string][]corpus.Record{
		"franz-go": franzGo{}.read, "kafka-go": kafkaGoPeer{}.read, "kcat": kcatPeer{}.read, "console-consumer": consolePeer{}.read,
		"sarama-2.8": saramaPeer{sarama.V2_8_0_0}.read, "sarama-4.1": saramaPeer{sarama.V4_1_0_0}.read,
		"confluent-kafka": pythonPeer("kafka/confluent_peer.py").read, "kafka-python": pythonPeer("kafka/kafka_python_peer.py").read,
		"aiokafka": pythonPeer("kafka/aiokafka_peer.py").read, "kafkajs": kafkaJS(harness.Install.Node).read,
		"kafkajs-1": kafkaJS(harness.Install.OlderNode).read,
	}
	for name, c := range olderClients(t) {
		readers[name] = c.jobs.read
	}
	for name, read := range readers {
		t.Run(name, func(t *testing.T) {
			jobs := plain
			if strings.HasPrefix(name, "kafka-go") || name == "kafka-python-2.0" { // these take a marker for a record
				jobs = marked
			}
			got := read(t, jobs)
			for _, j := range jobs {
				require.Equal(t, offsetsAndKeys(j.Records), offsetsAndKeys(got[j.Topic]), j.Topic)
			}
		})
	}
}
