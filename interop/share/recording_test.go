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

var update = flag.Bool("update", false, "ask Apache Kafka, and write "+recordingFile)

const recordingFile = "testdata/kafka-codes.json"

// recording is what a version of Kafka answered to a version of the requests.
type recording struct {
	Kafka    string
	Requests string // the SHA-256 of codes_test.go
	Codes    map[string]int16
}

func TestStaleEpochsAndBadRangesAreAnsweredAsByKafka(t *testing.T) {
	install, err := server.Installed()
	require.NoError(t, err)
	binary, err := server.BuildTidemark(install, t.TempDir())
	require.NoError(t, err)
	ours, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary})
	require.NoError(t, err)
	require.Equal(t, kafkasCodes(t, install), errorCodes(t, ours))
}

// kafkasCodes returns the recorded codes. With INTEROP_SERVER=kafka it checks them against a real Kafka.
func kafkasCodes(t *testing.T, install server.Install) map[string]int16 {
	version, err := install.KafkaVersion()
	require.NoError(t, err)
	requests, err := os.ReadFile("codes_test.go")
	require.NoError(t, err)
	current := recording{Kafka: version, Requests: fmt.Sprintf("%x", sha256.Sum256(requests))}
	if *update || os.Getenv("INTEROP_SERVER") == "kafka" {
		kafka, err := server.NewKafka(install, server.KafkaOptions{Dir: t.TempDir(), Settings: map[string]string{
			"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1", "broker.session.timeout.ms": "30000",
		}})
		require.NoError(t, err)
		current.Codes = errorCodes(t, kafka)
	}
	if *update {
		text, err := json.MarshalIndent(current, "", "  ")
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(recordingFile, append(text, '\n'), 0o644))
	}

	text, err := os.ReadFile(recordingFile)
	require.NoError(t, err)
	var recorded recording
	require.NoError(t, json.Unmarshal(text, &recorded))
	if current.Codes == nil {
		current.Codes = recorded.Codes
	}
	require.Equal(t, current, recorded, "the recording is out of date: run go test ./share -run AnsweredAsByKafka -update")
	return recorded.Codes
}
