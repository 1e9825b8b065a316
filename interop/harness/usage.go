package harness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/proc"
)

// CPU returns the CPU time that some running processes have used together.
func CPU(t testing.TB, pids ...int) time.Duration {
	used, err := proc.CPU(pids...)
	require.NoError(t, err)
	return used
}

// PeakMiB returns the peak resident memory of a process, which includes the pages of its program's file.
func PeakMiB(t testing.TB, pid int) float64 {
	memory, err := proc.MemoryOf(pid)
	require.NoError(t, err)
	return float64(memory.Peak) / (1 << 20)
}
