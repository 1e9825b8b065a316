package filter_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

func TestFlatteningKeepsDifferentPathsApart(t *testing.T) {
	e, err := filter.Parse(`a.b = 1 or "a.b" = 2 or a.b is null`)
	require.NoError(t, err)
	flat, paths := e.Flatten()
	require.Equal(t, [][]string{{"a", "b"}, {"a.b"}}, paths)
	_, paths = flat.Flatten()
	require.Equal(t, [][]string{{"a.b"}, {`"a.b"`}}, paths)
}
