package base_test

import (
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/buildinfo"
)

func TestABinaryKnowsItsSourceHoweverItWasBuilt(t *testing.T) {
	checkout := []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: "0123abc"}}
	for _, c := range []struct {
		version, sum  string
		settings      []debug.BuildSetting
		tag, revision string
	}{
		{version: "(devel)"},
		{version: "v1.2.3+dirty", settings: checkout, revision: "0123abc"},
		{version: "v1.2.3-rc.1", sum: "h1:x", tag: "v1.2.3-rc.1", revision: "v1.2.3-rc.1"},
		{version: "v0.0.0-20260102030405-0123456789ab", sum: "h1:x", revision: "0123456789ab"},
		{version: "v1.2.4-0.20260102030405-0123456789ab", sum: "h1:x", revision: "0123456789ab"},
	} {
		tag, revision := buildinfo.Source(&debug.BuildInfo{Main: debug.Module{Version: c.version, Sum: c.sum}, Settings: c.settings})
		require.Equal(t, c.tag, tag, c.version)
		require.Equal(t, c.revision, revision, c.version)
	}
}
