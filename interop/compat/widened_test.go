package compat

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

// Iceberg cannot widen a number to text, so the release rewrites the files, and an earlier snapshot keeps the old type.
const widenedWrites = `
printf 'id,n\n1,10\n2,20\n' | tidemark write log --create --lake --lake-history 36500d
printf 'id,n\n1,10\n2,20\n' | tidemark write keyed --create --lake --lake-history 36500d --primary-key id
for table in log keyed; do
	tidemark table sync $table
	tidemark table alter $table --widen 'n string'
	printf 'id,n\n3,thirty\n' | tidemark write $table
	tidemark table sync $table
done

tidemark topic create shapes --partitions 1
printf '%s\n' '{"id": 1, "at": {"x": 1}, "n": 1}' '{"id": 2, "at": "nowhere", "n": 2.5, "tags": []}' | tidemark produce shapes
tidemark ingest create shapes --wait
`

const widenedReads = `
for table in log keyed shapes; do tidemark read $table --format jsonl | sort; done
tidemark table describe log --output json | grep lake_history_ms
tidemark ingest describe shapes --output json | grep -A 12 '"rest_paths"' | grep '"path"'
`

// The columns that the release inferred keep their types, and _rest still takes what fits none.
const widenedContinuations = `
for table in log keyed; do printf 'id,n\n4,forty\n' | tidemark write $table >&2; done
echo '{"id": 3, "at": [3], "n": "many"}' | tidemark produce shapes
await many tidemark read shapes --format jsonl
tidemark read shapes --columns n,_rest --format jsonl
`

func TestReleasedWidenedLakesKeepTheirHistoryAndFlexibleIngestionsGoOn(t *testing.T) {
	scenario{name: "widened", first: "0.4.0", variants: []variant{stopped, killed}}.run(t, func(t *testing.T, u *upgrade) {
		// A history keeps only one snapshot of each hour once they are older than this.
		s, store := u.newServer("--lake.snapshot_retention=876000h"), u.path("store")
		history := map[string]map[int64][]string{"log": {}, "keyed": {}} // the rows of each snapshot
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", widenedWrites)
			u.note("reads", u.released.script(t, s, "", widenedReads))
			for table, snapshots := range history {
				lake := openLake(t, s, store, table)
				var all []string
				for _, snapshot := range lake.Snapshots {
					snapshots[snapshot.ID] = lake.Lines(snapshot)
					all = append(all, snapshots[snapshot.ID]...)
				}
				require.Subset(t, all, []string{`[1,10]`, `[1,"10"]`}, table)
			}
			text, err := json.Marshal(history)
			require.NoError(t, err)
			u.note("history", string(text))
			u.stop(s)
		})
		require.Contains(t, u.noted("reads"), `\"at\":\"nowhere\"`)
		require.NoError(t, json.Unmarshal([]byte(u.noted("history")), &history))

		current.start(t, s)
		require.Equal(t, u.noted("reads"), u.client.script(t, s, "", widenedReads))
		require.Equal(t, `{"n":1.0,"_rest":null}
{"n":2.5,"_rest":"{\"at\":\"nowhere\",\"tags\":[]}"}
{"n":null,"_rest":"{\"at\":[3],\"n\":\"many\"}"}
`, current.script(t, s, "", widenedContinuations))
		for table, snapshots := range history {
			lake := openLake(t, s, store, table)
			require.ElementsMatch(t, []string{`[1,"10"]`, `[2,"20"]`, `[3,"thirty"]`, `[4,"forty"]`}, lake.Lines(lake.Current()), table)
			for _, snapshot := range lake.Snapshots {
				if rows, isReleased := snapshots[snapshot.ID]; isReleased {
					require.ElementsMatch(t, rows, lake.Lines(snapshot), table)
					delete(snapshots, snapshot.ID)
				}
			}
			require.Empty(t, snapshots, "snapshots that %s has lost", table)
		}
		u.stopAndCheck(s)
	})
}
