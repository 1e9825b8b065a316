package serverconf

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestABooleanSettingNeedsNoValue(t *testing.T) {
	for given, want := range map[string]string{
		"serve --store.shared":             "serve --store.shared=true",
		"serve --store.shared --node.id 1": "serve --store.shared=true --node.id 1",
		"serve --store.shared false":       "serve --store.shared false",
		"serve --store.shared=false":       "serve --store.shared=false",
		"produce -- --store.shared":        "produce -- --store.shared",
	} {
		require.Equal(t, want, strings.Join(CompleteSwitches(strings.Fields(given)), " "))
	}
}
