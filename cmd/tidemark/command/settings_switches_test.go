package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
)

func TestABooleanSettingNeedsNoValue(t *testing.T) {
	for given, want := range map[string]string{
		"serve --store.shared":             "serve --store.shared=true",
		"serve --store.shared --node.id 1": "serve --store.shared=true --node.id 1",
		"serve --store.shared false":       "serve --store.shared false",
		"serve --store.shared=false":       "serve --store.shared=false",
		"produce -- --store.shared":        "produce -- --store.shared",
	} {
		require.Equal(t, want, strings.Join(serverconf.CompleteSwitches(strings.Fields(given)), " "))
	}
}
