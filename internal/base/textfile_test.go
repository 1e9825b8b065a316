package base_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
)

func TestTextIsReadTheSameWithEachByteOrderMark(t *testing.T) {
	for _, saved := range []string{"é\n", "\ufeffé\n", "\xff\xfe\xe9\x00\n\x00", "\xfe\xff\x00\xe9\x00\n"} {
		text, err := textfile.ReadFile("-", strings.NewReader(saved), 3)
		require.NoError(t, err)
		require.Equal(t, "é\n", text)
	}
}

func TestTextInAnotherEncodingOrAboveItsLimitIsRefused(t *testing.T) {
	for saved, want := range map[string]string{
		"Zo\xeb":                        "q.sql is not UTF-8",
		"a\x00b\x00":                    "q.sql is not UTF-8",
		"\xff\xfe\x00\x00a\x00\x00\x00": "q.sql is not UTF-8",
		"12345":                         "q.sql has more than 4 bytes",
	} {
		_, err := textfile.Read(strings.NewReader(saved), "q.sql", 4)
		require.ErrorContains(t, err, want)
	}
}
