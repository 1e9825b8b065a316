package clients

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/corpus"
	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestApacheKafkaConsoleProducerAndConsumer(t *testing.T) {
	exchange(t, consolePeer{}, traits{
		writes:     corpus.Abilities{TextOnly: true, NoTimestamps: true},
		reads:      corpus.Abilities{TextOnly: true},
		idempotent: true,
	})
}

// consolePeer is Apache Kafka's console producer and its console consumer with --partition.
type consolePeer struct{}

// nullText stands for null where the tools print and parse text.
const nullText = "(null)"

func orNull(b []byte) string {
	if b == nil {
		return nullText
	}
	return string(b)
}

func (consolePeer) write(t *testing.T, jobs []job) {
	t.Helper()
	var producers []harness.Tool
	for _, j := range jobs {
		var lines bytes.Buffer
		for _, r := range j.Records {
			var headers []string
			for _, h := range r.Headers {
				headers = append(headers, h.Key+":"+orNull(h.Value))
			}
			if headers == nil {
				headers = []string{nullText}
			}
			fmt.Fprintf(&lines, "%s\t%s\t%s\n", strings.Join(headers, ","), orNull(r.Key), orNull(r.Value))
		}
		producers = append(producers, harness.Tool{Class: "org.apache.kafka.tools.ConsoleProducer", Stdin: lines.Bytes(), Args: []string{
			"--bootstrap-server", harness.Server.Addr(),
			"--topic", j.Topic, "--compression-codec", j.Codec, "--batch-size", fmt.Sprint(smallLimit),
			"--max-memory-bytes", fmt.Sprint(4 * largeLimit),
			"--request-timeout-ms", "30000", // the client's default; with the tool's 1,500 it drops records on a busy machine
			"--command-property", fmt.Sprintf("enable.idempotence=%t", j.Idempotent),
			"--command-property", fmt.Sprintf("max.request.size=%d", j.MaxBytes),
			"--command-property", "linger.ms=50",
			"--reader-property", "parse.key=true", "--reader-property", "parse.headers=true",
			"--reader-property", "null.marker=" + nullText,
		}})
	}
	harness.Tools(t, producers...)
}

func (consolePeer) read(t *testing.T, jobs []job) map[string][]corpus.Record {
	t.Helper()
	var consumers []harness.Tool
	for _, j := range jobs {
		consumers = append(consumers, harness.Tool{Class: "org.apache.kafka.tools.consumer.ConsoleConsumer", Args: []string{
			"--bootstrap-server", harness.Server.Addr(),
			"--topic", j.Topic, "--partition", "0", "--offset", "earliest",
			"--max-messages", fmt.Sprint(len(j.Records)), "--timeout-ms", "60000",
			"--command-property", fmt.Sprintf("max.partition.fetch.bytes=%d", j.MaxBytes),
			"--formatter-property", "print.timestamp=true", "--formatter-property", "print.offset=true",
			"--formatter-property", "print.headers=true", "--formatter-property", "print.key=true",
			"--formatter-property", "null.literal=" + nullText,
		}})
	}
	got := map[string][]corpus.Record{}
	for i, out := range harness.Tools(t, consumers...) {
		j := jobs[i]
		records, complete := strings.CutSuffix(out, fmt.Sprintf("\nProcessed a total of %d messages\n", len(j.Records)))
		require.True(t, complete, "%s ends with %s", j.Topic, out[max(0, len(out)-1000):])
		for line := range strings.SplitSeq(records, "\n") {
			got[j.Topic] = append(got[j.Topic], parseConsole(t, line))
		}
	}
	return got
}

// parseConsole reads one line of the console consumer: CreateTime:TS, Offset:N, headers, key, value, with tabs between.
func parseConsole(t *testing.T, line string) corpus.Record {
	t.Helper()
	fields := strings.SplitN(line, "\t", 5)
	require.Len(t, fields, 5, "%.300s", line)
	number := func(field, prefix string) int64 {
		n, err := strconv.ParseInt(strings.TrimPrefix(field, prefix), 10, 64)
		require.NoError(t, err, "%.300s", line)
		return n
	}
	text := func(s string) []byte {
		if s == nullText {
			return nil
		}
		return []byte(s)
	}
	r := corpus.Record{Timestamp: number(fields[0], "CreateTime:"), Offset: number(fields[1], "Offset:"),
		Key: text(fields[3]), Value: text(fields[4])}
	if fields[2] == "NO_HEADERS" {
		return r
	}
	for _, header := range strings.Split(fields[2], ",") {
		key, value, _ := strings.Cut(header, ":")
		r.Headers = append(r.Headers, corpus.Header{Key: key, Value: text(value)})
	}
	return r
}

func TestKafkaProducerPerfTestSendsEveryRecord(t *testing.T) {
	const records = 50_000
	cases := []struct{ acks, codec, idempotent string }{
		{"all", "none", "true"},
		{"1", "lz4", "false"},
		{"0", "zstd", "false"},
	}
	var producers []harness.Tool
	for _, tc := range cases {
		topic := "perf-acks-" + tc.acks
		harness.CreateTopics(t, nil, topic)
		producers = append(producers, harness.Tool{Class: "org.apache.kafka.tools.ProducerPerformance", Args: []string{
			"--bootstrap-server", harness.Server.Addr(),
			"--topic", topic, "--num-records", fmt.Sprint(records), "--record-size", "200", "--throughput", "-1",
			"--command-property", "acks=" + tc.acks, "compression.type=" + tc.codec, "enable.idempotence=" + tc.idempotent,
		}})
	}
	printed := harness.Tools(t, producers...)
	for i, tc := range cases {
		t.Run("acks "+tc.acks+" "+tc.codec, func(t *testing.T) {
			topic := "perf-acks-" + tc.acks
			require.Contains(t, printed[i], fmt.Sprintf("%d records sent", records))
			ends, err := kadm.NewClient(harness.Client(t)).ListEndOffsets(harness.Limited(t, time.Minute), topic)
			require.NoError(t, err)
			end, _ := ends.Lookup(topic, 0)
			require.Equal(t, int64(records), end.Offset)
		})
	}
}

func TestKafkaTopicsCreatesListsAndDeletes(t *testing.T) {
	topics := func(args ...string) harness.Tool {
		return harness.Tool{Class: "org.apache.kafka.tools.TopicCommand", Args: append([]string{"--bootstrap-server", harness.Server.Addr()}, args...)}
	}
	printed := harness.Tools(t, topics("--create", "--topic", "made-by-kafka-topics", "--partitions", "3", "--replication-factor", "1",
		"--config", "max.message.bytes=2000000", "--config", "retention.ms=-1"), topics("--list"))
	require.Contains(t, strings.Split(printed[1], "\n"), "made-by-kafka-topics")
	metadata, err := kadm.NewClient(harness.Client(t)).Metadata(harness.Limited(t, time.Minute), "made-by-kafka-topics")
	require.NoError(t, err)
	require.Len(t, metadata.Topics["made-by-kafka-topics"].Partitions, 3)
	printed = harness.Tools(t, topics("--delete", "--topic", "made-by-kafka-topics"), topics("--list"))
	require.NotContains(t, strings.Split(printed[1], "\n"), "made-by-kafka-topics")
}
