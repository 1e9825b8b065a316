package command

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestOneContainerLimitCoversTheServerAndItsSQLWorkers(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)

	const mib = 1 << 20
	type plan struct {
		server, each, total int64 // MiB
		workers             int
		warns               bool
	}
	for name, test := range map[string]struct {
		containerMiB int64
		flags        map[string][]string
		want         plan
	}{
		"no container":       {0, map[string][]string{"sql": {"true"}}, plan{each: 2048, workers: 4}},
		"a small one":        {1000, map[string][]string{"sql": {"true"}}, plan{server: 450, each: 450, total: 900, workers: 1}},
		"a medium one":       {4000, map[string][]string{"sql": {"true"}}, plan{server: 1800, each: 1800, total: 3600, workers: 4}},
		"a large one":        {40000, map[string][]string{"sql": {"true"}}, plan{server: 36000 - 4*2048, each: 2048, total: 36000, workers: 4}},
		"too small":          {500, map[string][]string{"sql": {"true"}}, plan{server: 225, each: 256, total: 450, workers: 1, warns: true}},
		"auto reserves none": {1000, nil, plan{server: 900, each: 450, total: 900, workers: 1}},
		"off":                {1000, map[string][]string{"sql": {"false"}}, plan{server: 900, each: 2048, workers: 4}},
		"the server's is set": {4000, map[string][]string{"sql": {"true"}, "memory-limit": {"3000MiB"}},
			plan{server: 3000, each: 600, total: 3600, workers: 2}},
		"the server takes all": {4000, map[string][]string{"sql": {"true"}, "memory-limit": {"4000MiB"}},
			plan{server: 4000, each: 256, total: 3600, workers: 1, warns: true}},
	} {
		t.Run(name, func(t *testing.T) {
			loaded, err := config.Load(config.Sources{Flags: test.flags})
			require.NoError(t, err)
			limits := serverconf.DecideLimits(loaded.Server, test.containerMiB*mib, 0, 0)
			var log strings.Builder
			logger, _, err := serverconf.NewLogger(&log, loaded.Server)
			require.NoError(t, err)
			limits.Apply(loaded.Server, logger)
			settings := limits.Fit(loaded.Server)
			require.NoError(t, settings.StreamHost().CheckStreams())
			require.Equal(t, test.want, plan{
				server: settings.MemoryLimit / mib, each: settings.SQL.Memory / mib, total: settings.SQL.TotalMemory / mib,
				workers: settings.SQL.Workers, warns: strings.Contains(log.String(), "WARN"),
			})
		})
	}
}
