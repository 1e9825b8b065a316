package sqlpool

import (
	"context"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const workerMemory = 256 << 20

// besideThisProcess returns a total that leaves the workers so many bytes.
func besideThisProcess(bytes int64) int64 {
	debug.FreeOSMemory()
	return residentBytes(os.Getpid()) + bytes
}

func TestAboveTheTotalMemoryOnlyTheLargestStatementFails(t *testing.T) {
	f := newFixture(t, Options{Memory: workerMemory, TotalMemory: besideThisProcess(workerMemory / 2)})
	ctx, cancel := context.WithCancel(f.as("alice"))
	defer cancel()
	_, small := f.hang(ctx)
	_, err := f.try("bob", "hang with most")
	require.ErrorContains(t, err, "this statement was the largest")
	require.Equal(t, tableservice.Exhausted, tableservice.KindOf(err))
	f.ask("bob", "pid")
	cancel()
	require.ErrorIs(t, <-small, context.Canceled)
}

func TestAboveTheTotalMemoryIdleWorkersGoBeforeAnyStatement(t *testing.T) {
	f := newFixture(t, Options{Memory: workerMemory, TotalMemory: besideThisProcess(workerMemory / 8 * 9)})
	idle := f.ask("alice", "hold half")
	require.Equal(t, 1, f.Stats().Idle)
	ctx, cancel := context.WithCancel(f.as("bob"))
	defer cancel()
	err := f.Run(ctx, Statement{Query: "hang with most"}, onText(func(string) error {
		f.eventually(func() bool {
			_, err := os.Stat("/proc/" + idle)
			return err != nil
		})
		cancel()
		return nil
	}))
	require.ErrorIs(t, err, context.Canceled)
}

func TestAMissingTemporaryDirectoryIsNamed(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	_, err := newFixture(t, Options{}).try("alice", "pid")
	require.ErrorContains(t, err, "mount one on /tmp, or set TMPDIR")
}
