package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Only the lake has the rows of the log table, in two runs whose order is not that of their offsets.
const sortedWrites = `
rows() { echo id,rank; seq $1 $2 | awk '{print $1 "," $1 * 37 % 101}'; }
rows 1 40 | tidemark write log --create --lake --sort-by rank --bloom-filter id --log-retention 1ms
rows 1 40 | tidemark write keyed --create --lake --primary-key id --buckets 2
for table in log keyed; do
	tidemark table sync $table
	rows 41 80 | tidemark write $table
	tidemark table sync $table
done
tidemark delete keyed 1
tidemark table sync keyed
await '"live_bytes": 0,' tidemark table describe log --output json
`

const sortedReads = `
tidemark read log --format csv
tidemark read log --where 'rank = 37' --format csv
tidemark read keyed --format csv | sort
`

const sortedContinuations = `
for table in log keyed; do printf 'id,rank\n81,68\n' | tidemark write $table; done
tidemark table trim log --before 2 --execute
tidemark delete keyed 2
`

func TestReleasedSortedLakesKeepTheirOrderAndOffsets(t *testing.T) {
	scenario{name: "sorted", first: "0.5.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", sortedWrites)
			u.note("reads", u.released.script(t, s, "", sortedReads))
			u.stop(s)
		})
		require.True(t, strings.HasPrefix(u.noted("reads"), "id,rank\n1,37\n2,74\n3,10\n"))

		current.start(t, s)
		require.Equal(t, u.noted("reads"), u.client.script(t, s, "", sortedReads))
		current.script(t, s, "", sortedContinuations)
		var want []string
		for id := 3; id <= 81; id++ {
			want = append(want, fmt.Sprintf("[%d,%d]", id, id*37%101))
		}
		for _, table := range []string{"log", "keyed"} {
			lake := openLake(t, s, u.path("store"), table)
			require.ElementsMatch(t, want, lake.Lines(lake.Current()), table)
			require.Positive(t, lake.RequireSorted(), table)
		}
		u.stopAndCheck(s)
	})
}
