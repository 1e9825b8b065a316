package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each of users, people and events gets an old table. That of people keeps the name that it had before the rename.
const finishedRebuilds = `
printf 'id,cust,ssn\n1,Ana,111\n2,Bo,222\n3,Cy,333\n' | tidemark write users --create --schema 'id int32' --primary-key id --lake
tidemark table rebuild users --buckets 2 --type id=int64 --rename cust=customer --drop ssn --keep-old 36500d
tidemark delete users 3

printf 'n\n1\n2\n' | tidemark write persons --create
tidemark table rebuild persons --type n=string --keep-old 36500d
tidemark table rename persons people

tidemark topic create events --partitions 1 --config tidemark.storage=object
printf '{"id": 1, "secret": "a"}\n{"id": 2, "secret": "b"}\n' | tidemark produce events
tidemark ingest create events --wait
tidemark ingest rebuild events --exclude secret --keep-old 36500d

echo '{"side": "left"}' | tidemark write right --create
echo '{"side": "right"}' | tidemark write left --create
tidemark table swap left right
`

const rebuiltReads = `
for table in users users__old_1 people persons__old_3 events left right; do tidemark read $table --format jsonl | sort; done
tidemark read "$(tidemark table rebuild events --status --output json | grep -o 'events__old_[0-9]*')" --format jsonl | sort
tidemark table rebuild users --status --output json | grep -E '"(state|old_table|expires_ms)"'
`

const rebuiltContinuations = `
if printf 'id,cust\n9,Di\n' | tidemark write users__old_1; then exit 1; fi
printf 'id,customer\n4,Di\n' | tidemark write users >&2
echo '{"id": 3, "secret": "c"}' | tidemark produce events
await 3 tidemark read events --columns id --format csv
if tidemark read events --format jsonl | grep '"secret":"'; then exit 1; fi

tidemark table rebuild users --buckets 1 >&2
tidemark read users --format csv | sort | xargs
tidemark table purge users --execute >&2
tidemark table drop people >&2
refusal() { tidemark read $1 2>&1; }
for table in users__old_1 persons__old_3; do await 'does not exist' refusal $table; done
`

func TestReleasedOldTablesStayReadableUntilTheyAreDropped(t *testing.T) {
	scenario{name: "old-tables", first: "0.5.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		reads, oldValue := rebuiltReads, `"ssn":333`
		if u.released.isAtLeast("0.11.0") { // it records which columns a rebuild has dropped, and those are never read again
			reads = strings.NewReplacer(" users__old_1", "", `*')" --format`, `*')" --columns id --format`).Replace(reads)
			reads += "tidemark read users__old_1 --columns id,cust --format jsonl | sort"
			oldValue = `"cust":"Cy"`
		}
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", finishedRebuilds)
			u.note("reads", u.released.script(t, s, "", reads))
			u.stop(s)
		})
		require.Contains(t, u.noted("reads"), oldValue)

		current.start(t, s)
		current.script(t, s, "", "if tidemark read users__old_1; then exit 1; fi; tidemark table alter users --add 'ssn int64'")
		require.Equal(t, u.noted("reads"), strings.ReplaceAll(u.client.script(t, s, "", reads), `,"ssn":null`, ""))
		current.script(t, s, "", "tidemark table alter users --drop ssn")
		require.Equal(t, "1,Ana 2,Bo 4,Di id,customer\n", current.script(t, s, "", rebuiltContinuations))
		u.stopAndCheck(s)
	})
}

const writesBeforeRebuilds = `
tidemark table create sums --schema 'id int32, n int64' --primary-key id --aggregate n=sum --buckets 3 --lake
for round in 1 2; do { echo id,n; seq 30 | sed 's/.*/&,&/'; } | tidemark write sums; done
{ echo n; seq 30; } | tidemark write numbers --create --buckets 3
tidemark topic create events --partitions 2 --config tidemark.storage=object
seq 30 | sed 's/.*/{"id": &, "secret": "x"}/' | tidemark produce events
tidemark ingest create events --wait
`

// Under [stalledWAL], the first rebuild stores some of its rows, and the others none.
const rebuildsThatCannotEnd = `
tidemark table rebuild sums --buckets 2 --type id=int64 --no-wait >&2
await '^[0-9]' tidemark read sums__new_1 --format csv
tidemark table rebuild numbers --primary-key n --no-wait >&2
tidemark ingest rebuild events --exclude secret --no-wait >&2
for table in sums numbers events; do tidemark table rebuild $table --status --output json; done | grep -c '"state": "running"'
`

// A row that is copied twice would change a sum.
const endsOfRebuilds = `
printf 'id,n\n31,62\n' | tidemark write sums >&2
echo '{"id": 31, "secret": "x"}' | tidemark produce events
for table in sums numbers events; do
	await '"state": "\(done\|stopped\)"' tidemark table rebuild $table --status --output json
	tidemark table rebuild $table --status --output json | grep -E '"(state|reason)"' | xargs
done
diff <(tidemark read sums --format csv | tail -n +2 | sort -n) <(seq 31 | awk '{print $1 "," 2 * $1}')
diff <(tidemark read numbers --format csv | tail -n +2 | sort -n) <(seq 30)
tidemark get numbers 7 --format jsonl
await 31 tidemark read events --columns id --format csv
diff <(tidemark read events --columns id --format csv | tail -n +2 | sort -n) <(seq 31)
if tidemark read events --format jsonl | grep '"secret":"'; then exit 1; fi
`

func TestRebuildsThatAReleaseHasBegunAreFinished(t *testing.T) {
	scenario{name: "rebuilds", first: "0.5.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", writesBeforeRebuilds)
			require.NoError(t, s.Stop(deadline(t)))

			stalled := u.newServer(stalledWAL...)
			u.released.start(t, stalled)
			require.Equal(t, "3\n", u.released.script(t, stalled, "", rebuildsThatCannotEnd), "all are under way")
			u.stop(stalled)
		})

		current.start(t, s)
		require.Equal(t, "state: done,\nstate: done,\nstate: done,\n"+`{"n":7}`+"\n", current.script(t, s, "", endsOfRebuilds))
		var sums []string
		for id := 1; id <= 31; id++ {
			sums = append(sums, fmt.Sprintf("[%d,%d]", id, 2*id))
		}
		lake := openLake(t, s, u.path("store"), "sums")
		require.ElementsMatch(t, sums, lake.Lines(lake.Current()))
		u.stopAndCheck(s)
	})
}
