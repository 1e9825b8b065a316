package server

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Linux sends a process its parent-death signal when the thread that started it ends, and Go uses that thread for any goroutine.
func TestTheEndOfAServerSignalsNoOtherProcess(t *testing.T) {
	other := exec.CommandContext(t.Context(), "cat")
	other.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := other.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, other.Start())
	for range 100 {
		s := NewCommand("true")
		require.NoError(t, s.Launch())
		_, err := s.Wait(t.Context())
		require.NoError(t, err)
	}
	require.NoError(t, input.Close())
	require.NoError(t, other.Wait())
}

func TestTidemarkCountsAsStartedOnlyAfterItHasPrintedReady(t *testing.T) {
	s, err := NewTidemark(TidemarkOptions{})
	require.NoError(t, err)
	s.log = &tail{}
	fmt.Fprint(s.log, "INFO Kafka listener\nINFO ready\nrea")
	require.ErrorIs(t, s.ask(t.Context()), errNotReady)

	fmt.Fprint(s.log, "dy\n", strings.Repeat("\n", tailBytes))
	require.NotContains(t, s.Output(), "ready")
	require.True(t, s.IsReady())
}
