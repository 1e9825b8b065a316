package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/corpus"
	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestKafkaJS(t *testing.T) {
	exchangeWithKafkaJS(t, "kafkajs", harness.Install.Node, corpus.Abilities{})
}

// TestF63_OlderKafkaJS runs the last of the 1.x versions, whose headers have one value each.
func TestF63_OlderKafkaJS(t *testing.T) {
	exchangeWithKafkaJS(t, "kafkajs-1", harness.Install.OlderNode, corpus.Abilities{UniqueHeaders: true})
}

// kafkaJS is a way to run kafka/kafkajs_peer.js with one of its versions.
type kafkaJS func(script string, args ...string) *exec.Cmd

// exchangeWithKafkaJS exchanges records in the codecs that kafkajs has without a further package.
func exchangeWithKafkaJS(t *testing.T, name string, js kafkaJS, reads corpus.Abilities) {
	writes := reads
	writes.NoHeaderNulls = true
	for i, variant := range []string{"none", "gzip", "gzip-object"} {
		t.Run(variant, func(t *testing.T) {
			var configs map[string]string
			codec, object := strings.CutSuffix(variant, "-object")
			if object {
				configs = objectStorage()
			}
			j := job{Topic: name + "-writes-" + variant, Codec: codec, MaxBytes: smallLimit,
				Records: corpus.Mixed(uint64(i), smallRecords, writes)}
			harness.CreateTopics(t, configs, j.Topic)
			records, err := json.Marshal(j.Records)
			require.NoError(t, err)
			js.run(t, records, "write", j.Topic, codec)
			require.Empty(t, corpus.Diff(j.Records, franzGo{}.read(t, []job{j})[j.Topic], writes))
			requireStoredAs(t, j, franzGo{}.stored(t, j))

			j = job{Topic: name + "-reads-" + variant, Codec: codec, Idempotent: true, MaxBytes: smallLimit,
				Records: corpus.Mixed(uint64(i)+10, smallRecords, reads)}
			harness.CreateTopics(t, configs, j.Topic)
			franzGo{}.write(t, []job{j})
			var got []corpus.Record
			out := js.run(t, nil, "read", j.Topic, fmt.Sprint(len(j.Records)))
			require.NoError(t, json.Unmarshal(out, &got), "%.300s", out)
			require.Empty(t, corpus.Diff(j.Records, got, reads))
		})
	}
	t.Run("a topic", func(t *testing.T) {
		topic := name + "-made-this"
		js.run(t, nil, "admin", topic)
		topics, err := kadm.NewClient(harness.Client(t)).ListTopics(harness.Limited(t, time.Minute))
		require.NoError(t, err)
		require.False(t, topics.Has(topic), "it was not deleted")
	})
}

func (js kafkaJS) run(t *testing.T, stdin []byte, args ...string) []byte {
	t.Helper()
	command := js("kafka/kafkajs_peer.js", append([]string{harness.Server.Addr()}, args...)...)
	command.Stdin = bytes.NewReader(stdin)
	out, errs, err := harness.Bounded(t, command, 3*time.Minute)
	require.NoError(t, err, "%.3000s", errs)
	return out
}
