package compat

import (
	"encoding/binary"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// The server compresses all of these: an ingestion's rows, a changelog, and a log that was sent uncompressed.
// The integers have every width, and some ascend while others vary around a base.
const planesWrites = `
schema='id int64, rank int64, name string, tiny int8, small int16, medium int32'
rows() {
	echo id,rank,name,tiny,small,medium
	seq 1000 | awk -v OFS=, '{print $1, $1 * 37 % 101 - 50, "name" $1 % 7, $1 % 100, $1 % 9 ? -$1 : "", $1 * 37 % 101 * 1000}'
}
rows | tidemark write keyed --create --schema "$schema" --primary-key id --buckets 1
tidemark table create log --schema "$schema" --compression none
rows | tidemark write log
tidemark table alter log --compression ''
tidemark topic create events --partitions 1
tidemark read log --format jsonl | tidemark produce events
tidemark ingest create events --wait
`

const planesReads = `
for table in log keyed events; do
	tidemark read $table --format csv | sha256sum
	tidemark read $table --columns name,id --where 'rank = -13' --format csv
done
tidemark read keyed --changes --format csv | sha256sum
tidemark read log --from 999 --format csv
`

const lastPlanesRow = "1000,-16,name6,0,-1000,34000"

var allKindsOfBatches = []string{"changelog", "ingested", "log"}

// kindsWithPlanes searches the files of a store for batches with byte planes or packed columns, which no reader can tell from others.
func kindsWithPlanes(t *testing.T, store string) []string {
	const lengthAt, magicAt, planesMagic, packedMagic = 8, 12, 2, 4
	kinds := map[string]bool{}
	for data := archive(t, store); len(data) > arrowbatch.HeaderSize; data = data[1:] {
		end := magicAt + int(binary.LittleEndian.Uint32(data[lengthAt:]))
		if (data[magicAt] != planesMagic && data[magicAt] != packedMagic) || end > len(data) {
			continue
		}
		batch := arrowbatch.Batch(data[:end])
		if batch.Verify() != nil {
			continue
		}
		switch {
		case !batch.AppendOnly():
			kinds["changelog"] = true
		case batch.Source() != nil:
			kinds["ingested"] = true
		default:
			kinds["log"] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds))
}

// Only a clean stop is sure to compress the log.
func TestReleasedBytePlanesGiveTheSameRows(t *testing.T) {
	scenario{name: "planes", first: "0.7.0", variants: []variant{stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", planesWrites)
			u.note("reads", u.released.script(t, s, "", planesReads))
			u.stop(s)
		})
		require.Contains(t, u.noted("reads"), lastPlanesRow)
		require.Equal(t, allKindsOfBatches, kindsWithPlanes(t, u.path("store")))

		current.start(t, s)
		require.Equal(t, u.noted("reads"), u.client.script(t, s, "", planesReads))
		u.stopAndCheck(s)
	})
}

func TestAReleaseWritesAndReadsATableWithTheOptionBytePlanes(t *testing.T) {
	const write = `{ echo id; seq 5000; } | tidemark write log`
	const read = `tidemark read log --format csv | awk '{ sum += $1 } END { print NR - 1, sum }'`
	eachBuilt(t, "0.6.0", func(t *testing.T, released version) {
		u := newUpgrade(t, released, stopped)
		s := u.newServer()
		current.start(t, s)
		current.script(t, s, "", "tidemark table create log --schema 'id int64' --byte-planes")
		for _, client := range []version{released, current} {
			client.script(t, s, "", write)
		}
		for _, client := range []version{released, current} {
			require.Contains(t, client.script(t, s, "", read), "10000 25005000")
		}
		u.stopAndCheck(s)
		require.Equal(t, []string{"log"}, kindsWithPlanes(t, u.path("store")))
	})
}

func TestAReleaseReadsBytePlanesThroughTheServerAndRefusesAStoreThatIsTooNew(t *testing.T) {
	eachBuilt(t, "0.6.0", func(t *testing.T, released version) {
		u := newUpgrade(t, released, stopped)
		s := u.newServer()
		current.start(t, s)
		current.script(t, s, "", planesWrites)
		written := current.script(t, s, "", planesReads)
		require.Contains(t, written, lastPlanesRow)
		u.stopAndCheck(s)
		require.Equal(t, allKindsOfBatches, kindsWithPlanes(t, u.path("store")))
		current.start(t, s) // without the uncompressed copies in its cache
		require.Equal(t, written, released.script(t, s, "", planesReads))
		u.stop(s)

		if released.level(t) == storedMetadata(t, s).Level() { // it knows every format
			return
		}
		store, empty := "file://"+u.path("store"), filepath.Join(t.TempDir(), "data")
		for _, args := range [][]string{
			{"check", "--store", store, "--data-dir", s.DataDir()},
			{"recover", "--store", store, "--data-dir", empty, "--execute"},
			{"recover", "--store", store, "--data-dir", empty, "--execute", "--leave-out-damaged"},
		} {
			out, err := exec.CommandContext(deadline(t), released.binary, args...).CombinedOutput()
			require.Error(t, err, args)
			require.Contains(t, string(out), "written by a newer version", args)
		}
		s.UseBinary(released.binary)
		require.Error(t, s.Start(deadline(t)))
		require.Contains(t, s.Output(), "newer version")
	})
}
