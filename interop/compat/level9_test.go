package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/interop/server"
)

// After the purge, only the table's options remember the write by hand.
const acceptedErrorAndEdit = `
tidemark topic create stock --partitions 1
printf '%s\n' '{"item": "oar", "count": 8}' 'no json' | tidemark produce stock
tidemark ingest create stock --schema 'item string, count int32' --primary-key item --buckets 1 --wait
tidemark ingest accept stock
printf 'item,count\noar,9\n' | tidemark write stock
tidemark table purge stock --execute
`

func TestReleasedIngestionsRememberAcceptedErrorsAndEdits(t *testing.T) {
	scenario{name: "accepted", first: "0.8.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", acceptedErrorAndEdit)
			u.stop(s)
		})
		require.GreaterOrEqual(t, storedMetadata(t, s).Level(), meta.LevelRelease080)

		current.start(t, s)
		const read = "set +x; tidemark ingest describe stock --wait >&2; tidemark read stock --format csv 2>&1"
		require.Equal(t, "item,count\noar,9\n", u.client.script(t, s, "", read), "without a warning")
		require.Contains(t, u.client.script(t, s, "", "if tidemark ingest rebuild stock 2>&1; then exit 1; fi"), "--allow-loss")
		u.client.script(t, s, "", "echo 'no json either' | tidemark produce stock; await 'lacks 1 record ' eval '"+read+"'")
		u.stopAndCheck(s)
	})
}

// From level 9 on, a stream keeps 16 of its leader epochs, and aborted transactions can be in several objects.
func TestReleasedObjectTopicsWithManyEpochsAndAbortsGiveTheSameRecords(t *testing.T) {
	const starts, keptEpochs = 18, 16
	const earlierAborts, laterAborts = 140, 65 // the second object does not replace one that is over twice as large
	const reads = `
tidemark consume epochs --until-end
tidemark consume payments --until-end --read-committed
tidemark consume payments --until-end | grep -c aborted`
	var want strings.Builder
	for i := range starts {
		fmt.Fprintln(&want, i)
	}
	fmt.Fprintf(&want, "committed\ncommitted\n%d\n", earlierAborts+laterAborts)

	scenario{name: "aborts", first: "0.8.0", variants: []variant{stopped}}.run(t, func(t *testing.T, u *upgrade) {
		args := []string{"--transaction.state.log.num.partitions=1"}
		s := u.newServer(args...)
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", "tidemark topic create epochs payments --partitions 1 --config tidemark.storage=object")
			for i := range starts {
				u.stop(s)
				u.released.start(t, s)
				u.released.script(t, s, "", fmt.Sprintf("echo %d | tidemark produce epochs", i))
			}
			u.released.script(t, s, "", "echo trimmed | tidemark produce payments")
			abortPayments(t, s, earlierAborts)
			u.released.script(t, s, "", "tidemark topic delete-records payments --before 1 --execute") // which takes a snapshot
			abortPayments(t, s, laterAborts)
			u.stop(s)
		})
		objects, err := filepath.Glob(u.path("store/kv/*/*/aborted-*"))
		require.NoError(t, err)
		require.Len(t, objects, 2)
		mostEpochs := 0
		for stream := range storedMetadata(t, s).Streams() {
			mostEpochs = max(mostEpochs, len(stream.Epochs))
		}
		require.Equal(t, keptEpochs, mostEpochs)

		recovered, _ := u.recoverCopy(args...)
		for _, each := range []*server.Server{s, recovered} {
			current.start(t, each)
			require.Equal(t, want.String(), u.client.script(t, each, "", reads))
		}
		u.stopAndCheck(s)
	})
}

// abortPayments aborts some transactions, and commits one more.
func abortPayments(t *testing.T, s *server.Server, count int) {
	producer := newPayer(t, s.Addr())
	for range count {
		beginPayment(t, producer, "aborted")
		require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryAbort))
	}
	beginPayment(t, producer, "committed")
	require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryCommit))
}
