package compat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The replay of stock ends under the release, and leaves its reasons as texts.
const writesBeforeTheWork = `
tidemark topic create moving --partitions 2
seq 1000 | tidemark produce moving --partition 0
seq 1001 1100 | tidemark produce moving --partition 1

tidemark topic create numbers stock --partitions 1
{ echo 1; seq 1000 1099; } | sed 's/.*/{"n": &}/' | tidemark produce numbers
tidemark ingest create numbers --strict --schema 'n int8' --wait
tidemark table alter numbers --widen 'n int16'

printf '{"item": "%s", "n": %s}\n' oar 1000 oar 1 rope 1000 sail 100000 | tidemark produce stock
tidemark ingest create stock --strict --schema 'n int8' --primary-key item --wait
printf 'item,n\nrope,2\n' | tidemark write stock
tidemark table alter stock --widen 'n int16'
tidemark ingest replay stock
`

// With these flags, the write-ahead log makes no write for an hour after its first.
var stalledWAL = []string{"--wal.batch_interval=1h", "--wal.blocked_interval=1h"}

// Under [stalledWAL], the replay stores its rows but cannot delete their errors, and the move cannot copy.
const workThatCannotEnd = `
"$binary" ingest replay numbers >/dev/null 2>&1 &
await '^1099$' tidemark read numbers --format csv
kill $!
tidemark topic move moving --to object --detach >&2
tidemark ingest describe numbers | grep -c '^replay *running'
tidemark read numbers_errors --columns offset --format csv | wc -l
tidemark topic describe moving --config | grep -c 'tidemark.storage *object' || true
`

const endsOfTheWork = `
await 'tidemark.storage *object' tidemark topic describe moving --config
echo 1101 | tidemark produce moving --partition 1
diff <(tidemark consume moving --until-end | sort -n) <(seq 1101)

await '^replay .*moved' tidemark ingest describe numbers
tidemark ingest describe numbers | sed -n 's/^replay *//p'
diff <(tidemark read numbers --format csv | tail -n +2) <(echo 1; seq 1000 1099)

tidemark table alter stock --widen 'n int32' >&2
tidemark ingest replay stock
tidemark read stock --columns item,n --format csv | sort | xargs
tidemark read stock_errors --columns offset,reason_code --format csv | xargs
`

func TestAMoveAndAReplayThatAReleaseHasBegunAreFinished(t *testing.T) {
	scenario{name: "move-and-replay", first: "0.4.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", writesBeforeTheWork)
			require.NoError(t, s.Stop(deadline(t)))

			stalled := u.newServer(stalledWAL...)
			u.released.start(t, stalled)
			require.Equal(t, "1\n101\n0\n", u.released.script(t, stalled, "", workThatCannotEnd), "both are under way")
			u.stop(stalled)
		})

		current.start(t, s)
		require.Equal(t, `100 moved into the table, 0 kept in the errors table
replayed stock: 1 moved into the table, 2 kept in the errors table (2 superseded by newer rows, 0 unresolved)
item,n oar,1 rope,2 sail,100000
offset,reason_code 0,newer_record 2,written_since
`, current.script(t, s, "", endsOfTheWork))
		u.stopAndCheck(s)
	})
}
