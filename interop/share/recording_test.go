package share

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

var update = flag.Bool("update", false, "ask Apache Kafka, and write the recordings in testdata")

// recording is what a version of Kafka answered to a version of the requests.
type recording[T any] struct {
	Kafka    string
	Requests string // the SHA-256 of the file that makes them
	Answers  T
}

func TestStaleEpochsAndBadRangesAreAnsweredAsByKafka(t *testing.T) {
	compareWithKafka(t, "codes", errorCodes)
}

func TestRejectedAndGivenUpRecordsAreAnsweredAsByKafka(t *testing.T) {
	compareWithKafka(t, "deadletters", deadLetters)
}

// compareWithKafka takes the function of the file NAME_test.go that asks a server.
func compareWithKafka[T any](t *testing.T, name string, ask func(*testing.T, *server.Server) T) {
	install, err := server.Installed()
	require.NoError(t, err)
	binary, err := server.BuildTidemark(install, t.TempDir())
	require.NoError(t, err)
	ours, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary})
	require.NoError(t, err)
	require.Equal(t, kafkasAnswers(t, install, name, ask), ask(t, ours))
}

// kafkasAnswers returns the recorded answers. With INTEROP_SERVER=kafka it checks them against a real Kafka.
func kafkasAnswers[T any](t *testing.T, install server.Install, name string, ask func(*testing.T, *server.Server) T) T {
	recordingFile := "testdata/kafka-" + name + ".json"
	version, err := install.KafkaVersion()
	require.NoError(t, err)
	requests, err := os.ReadFile(name + "_test.go")
	require.NoError(t, err)
	current := recording[T]{Kafka: version, Requests: fmt.Sprintf("%x", sha256.Sum256(requests))}
	asksKafka := *update || os.Getenv("INTEROP_SERVER") == "kafka"
	if asksKafka {
		kafka, err := server.NewKafka(install, server.KafkaOptions{Dir: t.TempDir(), Settings: map[string]string{
			"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1", "broker.session.timeout.ms": "30000",
		}})
		require.NoError(t, err)
		current.Answers = ask(t, kafka)
	}
	if *update {
		text, err := json.MarshalIndent(current, "", "  ")
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(recordingFile, append(text, '\n'), 0o644))
	}

	text, err := os.ReadFile(recordingFile)
	require.NoError(t, err)
	var recorded recording[T]
	require.NoError(t, json.Unmarshal(text, &recorded))
	if !asksKafka {
		current.Answers = recorded.Answers
	}
	require.Equal(t, current, recorded, "the recording is out of date: run go test ./share -run AnsweredAsByKafka -update")
	return recorded.Answers
}
