package answers

import (
	"encoding/json/jsontext"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
)

// TestKafkasVerifiableClientsPrintWhatTheyPrintOfKafkasBroker has Kafka's own system test clients write and read a topic:
// every record's partition and offset, the assignment and what is committed are those of Kafka's broker.
func TestKafkasVerifiableClientsPrintWhatTheyPrintOfKafkasBroker(t *testing.T) {
	harness.CreateTopics(t, nil, "verified")
	written := harness.Java(t, nil, harness.VerifiableProducer, "--bootstrap-server", harness.Server.Addr(), "--topic", "verified",
		"--max-messages", "20", "--throughput", "-1", "--acks", "-1", "--value-prefix", "7", "--repeating-keys", "3")
	read := harness.Java(t, nil, harness.VerifiableConsumer, "--bootstrap-server", harness.Server.Addr(), "--topic", "verified",
		"--group-id", "verified", "--max-messages", "20", "--reset-policy", "earliest", "--verbose")
	compareWithKafkas(t, "verifiable.txt", withoutMoments(t, written)+"\n"+withoutMoments(t, read))
}

// moments are what differs from run to run in the lines of the verifiable clients.
var moments = regexp.MustCompile(`"(timestamp|avg_throughput|target_throughput)":(-?[0-9.]+(E[0-9]+)?|"[^"]*"),?`)

// withoutMoments keeps the clients' lines, which are JSON objects, and drops what the logger says between them.
// It sorts their fields, whose order is that of the JVM's reflection.
func withoutMoments(t *testing.T, out []byte) string {
	var kept strings.Builder
	for line := range strings.Lines(string(out)) {
		if strings.HasPrefix(line, "{") {
			sorted := jsontext.Value(line)
			require.NoError(t, sorted.Canonicalize())
			kept.WriteString(moments.ReplaceAllString(string(sorted), "") + "\n")
		}
	}
	return kept.String()
}
