package compat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The groups fall into different partitions of the offsets topic, which is on disk. A clean stop saves those in the store.
const offsetCommits = `
tidemark topic create clicks --partitions 1 --config tidemark.storage=object
seq 20 | tidemark produce clicks
for n in 1 2 3; do tidemark consume clicks --group group$n --max $n; done
`

func TestOffsetsThatAReleaseHasSavedInTheStoreAreRecovered(t *testing.T) {
	scenario{name: "saved-offsets", first: "0.5.0", variants: []variant{stopped}}.run(t, func(t *testing.T, u *upgrade) {
		args := []string{"--offsets.topic.num.partitions=3", noRebalanceDelay}
		s := u.newServer(args...)
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", offsetCommits)
			u.stop(s)
		})
		recovered, _ := u.recoverCopy(args...)
		current.start(t, recovered)
		require.Equal(t, "2\n3\n4\n", current.script(t, recovered, "", "for n in 1 2 3; do tidemark consume clicks --group group$n --max 1; done"))

		// What the current version saves takes the place of the release's.
		current.start(t, s)
		current.script(t, s, "", "tidemark consume clicks --group group2 --max 10")
		u.stopAndCheck(s)
		recovered, _ = u.recoverCopy(args...)
		current.start(t, recovered)
		require.Equal(t, "2\n13\n4\n", current.script(t, recovered, "", "for n in 1 2 3; do tidemark consume clicks --group group$n --max 1; done"))
	})
}
