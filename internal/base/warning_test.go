package base_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/warning"
)

func TestWarningIsTakenOnce(t *testing.T) {
	warning.Add(t.Context(), "nobody collects this")
	ctx, list := warning.Collect(t.Context())
	warning.Add(ctx, "table %q", "a")
	warning.Add(ctx, "table %q", "a")
	warning.Add(warning.Ignore(ctx), "ignored")
	require.Equal(t, []string{`table "a"`}, list.Take())
	warning.Add(ctx, "table %q", "a")
	warning.Add(ctx, "second")
	require.Equal(t, []string{"second"}, list.Take())
	require.Empty(t, list.Take())
}

func TestWarningsAreBoundedLines(t *testing.T) {
	ctx, list := warning.Collect(t.Context())
	warning.Add(ctx, "a\r\n\x00\x1b[2Jb\xff")
	for i := range 100 {
		warning.Add(ctx, "%d %s", i, strings.Repeat("é", 1000))
	}
	texts := list.Take()
	require.Equal(t, "a    [2Jb\uFFFD", texts[0])
	require.Equal(t, "further warnings were left out", texts[len(texts)-1])
	all := strings.Join(texts, "")
	require.Less(t, len(all), 5000)
	require.True(t, utf8.ValidString(all))
}
