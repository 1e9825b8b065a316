package command

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATakenFlightPortStopsTheServerOnlyIfItWasAskedFor(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	serve := func(more ...string) []string {
		return append([]string{"serve", "--data-dir", t.TempDir(), "--kafka-listen", "127.0.0.1:0", "--http-listen", "off"}, more...)
	}
	for address, want := range map[string]string{taken.Addr().String(): "--flight-listen", "0.0.0.0:0": "--insecure-listen"} {
		_, errs, stop := background(t, serve("--flight-listen", address)...)
		errs.waitFor(t, want)
		require.NotEqual(t, ExitOK, stop())
	}

	for range 2 {
		out, _, stop := background(t, serve()...)
		out.waitFor(t, "ready\n")
		defer func() { require.Equal(t, ExitOK, stop()) }()
	}
}
