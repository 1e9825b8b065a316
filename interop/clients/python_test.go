package clients

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/corpus"
	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestConfluentKafka(t *testing.T) {
	exchange(t, pythonPeer("kafka/confluent_peer.py"), traits{idempotent: true})
}

func TestKafkaPython(t *testing.T) {
	exchange(t, pythonPeer("kafka/kafka_python_peer.py"), traits{
		writes:     corpus.Abilities{NoBareNulls: true, NoHeaderNulls: true},
		idempotent: true,
	})
}

func TestAIOKafka(t *testing.T) {
	exchange(t, pythonPeer("kafka/aiokafka_peer.py"), traits{
		writes:     corpus.Abilities{NoBareNulls: true, NoHeaderNulls: true},
		idempotent: true,
	})
}

func TestPythonClientsCreateListAndDeleteTopics(t *testing.T) {
	for _, script := range []string{"kafka/confluent_peer.py", "kafka/kafka_python_peer.py", "kafka/aiokafka_peer.py"} {
		t.Run(script, func(t *testing.T) {
			pythonPeer(script).admin(t, "made-by-"+filepath.Base(script))
			topics, err := kadm.NewClient(harness.Client(t)).ListTopics(harness.Limited(t, time.Minute))
			require.NoError(t, err)
			require.False(t, topics.Has("made-by-"+filepath.Base(script)), "it was not deleted")
		})
	}
}

// pythonPeer is a script in peers/ that carries out jobs.
func pythonPeer(script string) jobPeer {
	return func(args ...string) *exec.Cmd { return harness.Install.Python(script, args...) }
}
