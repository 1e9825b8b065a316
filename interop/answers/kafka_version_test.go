package answers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
)

// If this fails, record all answers again: INTEROP_SERVER=kafka go test ./answers -update.
func TestTheAnswersWereRecordedFromThePinnedVersionOfKafka(t *testing.T) {
	version, err := harness.Install.KafkaVersion()
	require.NoError(t, err)
	compareWithKafkas(t, "kafka-version.txt", version+"\n")
}
