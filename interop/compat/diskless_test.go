package compat

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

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
	scenario{name: "diskless", first: "0.4.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer("--topic-default", "tidemark.storage=object", "--log.cleaner.backoff.ms=100",
			oneOffsetsPartition, "--transaction.state.log.num.partitions=1", noRebalanceDelay)
		var producer *kgo.Client
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", disklessWrites)
			producer = leaveTransactionOpen(t, s.Addr())
			u.released.script(t, s, "", "await committed tidemark consume payments --until-end --read-committed") // the markers follow the answer
			u.note("reads", u.released.script(t, s, "", disklessReads))
			u.stop(s)
		})
		require.Equal(t, 3, strings.Count(u.noted("reads"), "object"))

		current.start(t, s)
		require.Equal(t, u.noted("reads"), u.client.script(t, s, "", disklessReads))
		commitOpenTransaction(t, s.Addr(), producer)
		require.Equal(t, "committed open\n8\n", current.script(t, s, "", disklessContinuations))
		u.stopAndCheck(s)
	})
}
