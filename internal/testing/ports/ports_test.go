package ports

import (
	"context"
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPortThatIsListenedOnOrReservedIsNotFree(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = l.Close() }()
	reserved := int(netip.MustParseAddrPort(Range(t, 2)).Port())
	for _, port := range []int{l.Addr().(*net.TCPAddr).Port, reserved, reserved + 1} {
		_, err := reserveFrom(port, 1)
		require.ErrorContains(t, err, "address already in use")
	}
}

func TestAServerCanStartAndRestartWhileProcessesAreForked(t *testing.T) {
	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	starting.Go(func() {
		for ctx.Err() == nil {
			_ = exec.Command("true").Run()
		}
	})
	for range 300 {
		addr := Addr(t)
		for range 5 {
			l, err := net.Listen("tcp", addr)
			require.NoError(t, err)
			require.NoError(t, l.Close())
			AwaitFree(addr)
		}
	}
}
