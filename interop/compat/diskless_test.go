package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// upgrade stops or kills a server, and starts it again with the current binary.
func upgrade(t *testing.T, s *server.Server, killed bool) {
	t.Helper()
	if killed {
		require.NoError(t, s.Kill())
	} else {
		require.NoError(t, s.Stop(deadline(t)))
	}
	s.UseBinary(current.binary)
	require.NoError(t, s.Start(deadline(t)))
}

// stopAndCheck stops a server, and checks its store against its metadata.
func stopAndCheck(t *testing.T, s *server.Server, store string) {
	t.Helper()
	require.NoError(t, s.Stop(deadline(t)))
	require.NotContains(t, s.Output(), "ERROR")
	current.run(t, current.binary, "check", "--deep", "--store", "file://"+store, "--data-dir", s.DataDir())
}

// eachStop runs a test in parallel for each release from one on, for a clean stop and for a kill.
func eachStop(t *testing.T, first string, test func(t *testing.T, released version, killed bool)) {
	for _, released := range releasesFrom(first) {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/killed=%t", released.name, killed), func(t *testing.T) {
				t.Parallel()
				test(t, released, killed)
			})
		}
	}
}

// The last line waits until a pass has left one record of each key.
const disklessWrites = `
tidemark topic create payments clicks --partitions 1
seq 20 | tidemark produce clicks
tidemark consume clicks --group billing --max 7 >&2
tidemark topic create prices --partitions 1 --config cleanup.policy=compact --config segment.ms=100 --config min.cleanable.dirty.ratio=0.01
printf '{"key": "%s", "value": "%s"}\n' oar 1 rope 2 oar 3 sail 4 | tidemark produce prices --input json
echo '{"key": "sail", "value": null}' | tidemark produce prices --input json
values() { tidemark consume prices --until-end | xargs; }
await '^2 3$' values
`

const disklessReads = `
tidemark read kafka.prices --columns offset,key,value --format csv
tidemark consume payments --until-end --read-committed
tidemark consume payments --until-end
for topic in prices __consumer_offsets __transaction_state; do tidemark topic describe $topic --config | grep -o 'tidemark.storage *object'; done
`

// Compaction goes on across what the release has compacted.
const disklessContinuations = `
await open tidemark consume payments --until-end --read-committed
tidemark consume payments --until-end --read-committed | xargs
tidemark consume clicks --group billing --max 1
echo '{"key": "rope", "value": "5"}' | tidemark produce prices --input json
values() { tidemark consume prices --until-end | xargs; }
await '^3 5$' values
`

func TestReleasedTransactionsCompactedTopicsAndGroupsOnObjectStorageGoOn(t *testing.T) {
	eachStop(t, "0.4.0", func(t *testing.T, released version, killed bool) {
		store := t.TempDir()
		s := released.serve(t, t.TempDir(), "--store", "file://"+store, "--topic-default", "tidemark.storage=object", "--log.cleaner.backoff.ms=100",
			"--offsets.topic.num.partitions=1", "--transaction.state.log.num.partitions=1", "--group.initial.rebalance.delay.ms=0")
		released.script(t, s, "", disklessWrites)
		producer := leaveTransactionOpen(t, s.Addr())
		released.script(t, s, "", "await committed tidemark consume payments --until-end --read-committed") // the markers follow the answer
		want := released.script(t, s, "", disklessReads)
		require.Equal(t, 3, strings.Count(want, "object"))

		upgrade(t, s, killed)
		require.Equal(t, want, released.script(t, s, "", disklessReads), "to the release's client")
		require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryCommit))
		require.Equal(t, "committed open\n8\n", current.script(t, s, "", disklessContinuations))
		stopAndCheck(t, s, store)
	})
}
