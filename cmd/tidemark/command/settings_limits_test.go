package command

import (
	"io"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestLimitsComeFromTheConfigurationOrTheMachine(t *testing.T) {
	type limits struct {
		memory, requestBytes            int64
		openFiles, connections, pending int
	}
	server := config.Server{}.WithDefaults()
	for name, test := range map[string]struct {
		change                          func(*config.Server)
		container, goLimit, descriptors int64
		want                            limits
	}{
		"nothing known":       {want: limits{}},
		"descriptors":         {descriptors: 1024, want: limits{openFiles: 512, connections: 256, pending: 64}},
		"many descriptors":    {descriptors: 1 << 20, want: limits{openFiles: 16384, connections: 262144, pending: 1024}},
		"files are set":       {func(s *config.Server) { s.MaxOpenFiles = 7 }, 0, 0, 1024, limits{openFiles: 7, connections: 256, pending: 64}},
		"connections are set": {func(s *config.Server) { s.MaxConnections = 9 }, 0, 0, 1024, limits{openFiles: 512, connections: 9, pending: 64}},
		"a container":         {container: 1000 << 20, want: limits{memory: 900 << 20, requestBytes: 225 << 20}},
		"a large container":   {container: 100 << 30, want: limits{memory: 90 << 30, requestBytes: 1 << 30}},
		"a small container":   {container: 100 << 20, want: limits{memory: 90 << 20, requestBytes: 200 << 20}},
		"memory is set":       {func(s *config.Server) { s.MemoryLimit = 2 << 30 }, 1 << 30, 0, 0, limits{memory: 2 << 30, requestBytes: 512 << 20}},
		"GOMEMLIMIT is set":   {func(s *config.Server) { s.MemoryLimit = 2 << 30 }, 1 << 30, 4 << 30, 0, limits{memory: 4 << 30, requestBytes: 1 << 30}},
		"requests are set":    {func(s *config.Server) { s.QueuedMaxRequestBytes = 300 << 20 }, 1 << 30, 0, 0, limits{memory: 966367641, requestBytes: 300 << 20}},
	} {
		t.Run(name, func(t *testing.T) {
			s := server
			if test.change != nil {
				test.change(&s)
			}
			got := serverconf.DecideLimits(s, test.container, test.goLimit, test.descriptors).Fit(s)
			require.Equal(t, test.want, limits{
				memory: got.MemoryLimit, requestBytes: got.QueuedMaxRequestBytes,
				openFiles: got.MaxOpenFiles, connections: got.MaxConnections, pending: got.MaxPendingConnections,
			})
		})
	}
}

func TestTheMemoryLimitIsThatOfTheRuntime(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	logger, _, err := serverconf.NewLogger(io.Discard, config.Server{LogLevel: "info"})
	require.NoError(t, err)
	serverconf.Limits{Memory: 3 << 30}.Apply(config.Server{}, logger)
	require.Equal(t, int64(3<<30), debug.SetMemoryLimit(-1))

	t.Setenv("GOMEMLIMIT", "3GiB") // as if the runtime had read it
	require.Equal(t, int64(3<<30), serverconf.MachineLimits(config.Server{}).Memory)
	var text strings.Builder
	logger, _, err = serverconf.NewLogger(&text, config.Server{LogLevel: "info"})
	require.NoError(t, err)
	serverconf.Limits{Memory: 3 << 30}.Apply(config.Server{MemoryLimit: 1 << 30}, logger)
	require.Equal(t, int64(3<<30), debug.SetMemoryLimit(-1))
	require.Contains(t, text.String(), "memory-limit has no effect: GOMEMLIMIT is set and stronger")
}
