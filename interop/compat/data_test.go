package compat

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/interop/server"
)

// The load is too large for a recording, and its ledger is in memory.
func TestReleasedDataDirectoryOpensWhole(t *testing.T) {
	eachBuilt(t, "0.1.0", func(t *testing.T, released version) {
		for _, v := range []variant{killed, stopped, killedWithEtcd, stoppedWithEtcd} {
			t.Run(fmt.Sprintf("%+v", v), func(t *testing.T) {
				t.Parallel()
				testDataDirectory(t, newUpgrade(t, released, v))
			})
		}
	})
}

func testDataDirectory(t *testing.T, u *upgrade) {
	s, err := server.NewTidemark(u.options())
	require.NoError(t, err)
	u.released.start(t, s)
	u.released.script(t, s, "", "tidemark topic create orders --partitions 12 --config retention.ms=123456789")
	l, ctx := ledger.New("orders"), deadline(t)
	load, err := ledger.StartLoad(l, ledger.LoadOptions{
		Client: []kgo.Opt{kgo.SeedBrokers(s.Addr())}, Readers: 1, Group: "billing",
		Writers: []ledger.Writer{{Idempotent: true}, {Idempotent: true, Codec: kgo.Lz4Compression()}, {LeaderAck: true}},
	})
	require.NoError(t, err)
	t.Cleanup(load.Close)
	require.NoError(t, l.WaitCommit(ctx, "billing"))
	require.NoError(t, l.WaitAcks(ctx, 5000))
	require.NoError(t, load.Stop(ctx))
	u.stopAsByPowerCut(s)

	u.startAndRequireTails(s)
	report, err := l.Verify(ctx, kgo.SeedBrokers(s.Addr()))
	require.NoError(t, err)
	require.NoError(t, report.Err())
	require.Contains(t, current.script(t, s, "", "tidemark topic describe orders --config"), "123456789")
	require.NoError(t, s.Stop(ctx))
	require.NotContains(t, s.Output(), "ERROR")
	current.run(t, current.binary, "log", "check", s.DataDir())
}

const topicWrites = `
tidemark topic create orders --partitions 3 --config retention.ms=12345678901234
partition=0
for codec in none gzip snappy lz4 zstd; do
	seq 50 | sed "s/^/$codec /" | tidemark produce orders --compression $codec --partition $partition
	partition=$(((partition + 1) % 3))
done
tidemark topic create clicks --partitions 1
seq 20 | tidemark produce clicks
tidemark group reset-offsets billing --topic clicks --to 7 --execute
`

const topicReads = `
for partition in 0 1 2; do tidemark consume orders --partition $partition --until-end; done
tidemark topic describe orders --config | grep -o 12345678901234
`

func TestReleasedTopicsGroupsAndJournalsOpenWhole(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]variant{"topics-killed": killed, "topics-stopped": stopped} {
		t.Run(name, func(t *testing.T) { scenario{name: name, first: "0.1.0", variants: []variant{v}}.run(t, testTopics) })
	}
}

func testTopics(t *testing.T, u *upgrade) {
	s, err := server.NewTidemark(u.options(oneOffsetsPartition, noRebalanceDelay))
	require.NoError(t, err)
	u.inRelease(func() {
		u.released.start(t, s)
		u.released.script(t, s, "", topicWrites)
		u.note("reads", u.released.script(t, s, "", topicReads))
		u.stopAsByPowerCut(s)
	})
	u.startAndRequireTails(s)
	require.Equal(t, 251, strings.Count(u.noted("reads"), "\n"))
	require.Equal(t, u.noted("reads"), u.client.script(t, s, "", topicReads))
	require.Equal(t, "8\n", current.script(t, s, "", "tidemark consume clicks --group billing --max 1"))
	require.NoError(t, s.Stop(deadline(t)))
	require.NotContains(t, s.Output(), "ERROR")
	current.run(t, current.binary, "log", "check", s.DataDir())
}

// stopAsByPowerCut is [upgrade.stop], but after a kill the journal has the only copy of the last batch of some segments. It notes their sizes.
func (u *upgrade) stopAsByPowerCut(s *server.Server) {
	t, dir := u.t, s.DataDir()
	if !u.killed {
		u.stop(s)
		return
	}
	// The journal is used only when several logs are dirty at once.
	for ctx := deadline(t); len(journaledTails(t, dir)) == 0; {
		require.NoError(t, ctx.Err())
		u.released.script(t, s, "", "tidemark bench produce --keep --records 200 --size 10 --clients 4")
	}
	u.stop(s)
	var sizes strings.Builder
	for segment, position := range journaledTails(t, dir) {
		fmt.Fprintln(&sizes, strings.TrimPrefix(segment, dir), size(t, segment))
		require.NoError(t, os.Truncate(segment, position))
	}
	u.note("sizes", sizes.String())
}

// startAndRequireTails starts the current version after [upgrade.stopAsByPowerCut].
func (u *upgrade) startAndRequireTails(s *server.Server) {
	current.start(u.t, s)
	if !u.killed {
		return
	}
	require.NotEmpty(u.t, u.noted("sizes"))
	for line := range strings.Lines(u.noted("sizes")) {
		segment, want, _ := strings.Cut(line, " ")
		require.Equal(u.t, want, fmt.Sprintln(size(u.t, s.DataDir()+segment)), "%s is restored from the journal", segment)
	}
}

func size(t *testing.T, file string) int64 {
	t.Helper()
	info, err := os.Stat(file)
	require.NoError(t, err)
	return info.Size()
}

// journaledTails returns the position of the last batch of each segment whose last batch is also in the journal.
func journaledTails(t *testing.T, dir string) map[string]int64 {
	t.Helper()
	journal, err := os.ReadFile(filepath.Join(dir, "tidemark.journal"))
	if os.IsNotExist(err) {
		return nil
	}
	require.NoError(t, err)
	journal = bytes.TrimRight(journal, "\x00")
	segments, err := filepath.Glob(filepath.Join(dir, "*", "*.log"))
	require.NoError(t, err)
	tails := map[string]int64{}
	for _, segment := range segments {
		data, err := os.ReadFile(segment)
		require.NoError(t, err)
		last := 0
		for at := 0; at+12 <= len(data); at += 12 + int(binary.BigEndian.Uint32(data[at+8:])) {
			last = at
		}
		if len(data) > 0 && bytes.Contains(journal, data[last:]) {
			tails[segment] = int64(last)
		}
	}
	return tails
}

// Later releases have no public package for streams, and are covered by their tablets.
func TestReleasedBucketOpensWhole(t *testing.T) {
	reader := current.build(t, "streams")
	scenario{name: "streams", first: "0.1.0", last: "0.10.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		records := func(program, verb string) (found []string) {
			for line := range strings.Lines(current.run(t, program, u.dir)) {
				if record, ok := strings.CutPrefix(line, verb); ok {
					found = append(found, record)
				}
			}
			return found
		}
		u.inRelease(func() { u.note("written", strings.Join(records(u.released.build(t, "streams-0.10.0"), "wrote"), "")) })
		written := slices.Collect(strings.Lines(u.noted("written")))
		require.Len(t, written, 10)
		require.ElementsMatch(t, written, records(reader, "read"))
	})
}
