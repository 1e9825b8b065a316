package compat

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
)

func TestReleasedDataDirectoryOpensWhole(t *testing.T) { eachRelease(t, testDataDirectory) }

func testDataDirectory(t *testing.T, released version) {
	variants := []struct{ etcd, killed bool }{{false, true}, {true, false}}
	if released.isLatest() {
		variants = append(variants, []struct{ etcd, killed bool }{{false, false}, {true, true}}...)
	}
	for _, c := range variants {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			dir, ctx := t.TempDir(), deadline(t)
			var args []string
			if c.etcd {
				etcd, err := etcdserver.Start(t.TempDir())
				require.NoError(t, err)
				t.Cleanup(etcd.Close)
				args = []string{"--meta-url", "etcd://" + etcd.Addr() + "/compat"}
			}
			old := released.serve(t, dir, args...)
			released.run(t, released.binary, "topic", "create", "orders", "--server", old.Addr(),
				"--partitions", "12", "--config", "retention.ms=123456789")
			l := ledger.New("orders")
			load, err := ledger.StartLoad(l, ledger.LoadOptions{
				Client: []kgo.Opt{kgo.SeedBrokers(old.Addr())}, Readers: 1, Group: "billing",
				Writers: []ledger.Writer{{Idempotent: true}, {Idempotent: true, Codec: kgo.Lz4Compression()}, {LeaderAck: true}},
			})
			require.NoError(t, err)
			t.Cleanup(load.Close)
			require.NoError(t, l.WaitCommit(ctx, "billing"))
			require.NoError(t, l.WaitAcks(ctx, 5000))
			require.NoError(t, load.Stop(ctx))
			sizes := map[string]int64{}
			if c.killed {
				// The journal is used only when several logs are dirty at once.
				for len(journaledTails(t, dir)) == 0 {
					require.NoError(t, ctx.Err())
					released.run(t, released.binary, "bench", "produce", "--server", old.Addr(), "--keep", "--records", "200", "--size", "100", "--clients", "4")
				}
				require.NoError(t, old.Kill())
				// As after a power cut, the journal has the only copy of these batches.
				for segment, position := range journaledTails(t, dir) {
					sizes[segment] = size(t, segment)
					require.NoError(t, os.Truncate(segment, position))
				}
			} else {
				require.NoError(t, old.Stop(ctx))
			}

			upgraded := current.serve(t, dir, args...)
			for segment, want := range sizes {
				require.Equal(t, want, size(t, segment), "%s is restored from the journal", segment)
			}
			report, err := l.Verify(ctx, kgo.SeedBrokers(upgraded.Addr()))
			require.NoError(t, err)
			require.NoError(t, report.Err())
			require.Contains(t, current.run(t, current.binary, "topic", "describe", "orders", "--config", "--server", upgraded.Addr()), "123456789")
			require.NoError(t, upgraded.Stop(ctx))
			require.NotContains(t, upgraded.Output(), "ERROR")
			current.run(t, current.binary, "log", "check", dir)
		})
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

func TestReleasedBucketOpensWhole(t *testing.T) { eachRelease(t, testBucket) }

func testBucket(t *testing.T, released version) {
	t.Parallel()
	source, err := filepath.Abs("testdata/streams/main.go")
	require.NoError(t, err)
	dir := t.TempDir()
	records := func(v version, verb string) (found []string) {
		for line := range strings.Lines(v.run(t, "go", "run", source, dir)) {
			if record, ok := strings.CutPrefix(line, verb); ok {
				found = append(found, record)
			}
		}
		return found
	}
	written := records(released, "wrote")
	require.Len(t, written, 10)
	require.ElementsMatch(t, written, records(current, "read"))
}
