package render

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestControlCharactersAreEscapedAndOtherTextIsKept(t *testing.T) {
	require.Equal(t, `é\ "日本" \x1b[31m\n\t\u009b\u202e\xff`, Text("é\\ \"日本\" \x1b[31m\n\t\u009b\u202e\xff"))
	require.Equal(t, "a\\r\nb", Lines("a\r\nb"))
	var out strings.Builder
	require.NoError(t, WriteJSON(&out, "<é\x1b\u009b"))
	require.Equal(t, `"<é\u001b\u009b"`+"\n", out.String())
}

func TestACellCannotAddARowOrAColumn(t *testing.T) {
	var out strings.Builder
	table := NewTable(&out, "NAME", "LAG")
	table.Row("a\tb\nc", 1)
	require.NoError(t, table.Flush())
	require.Equal(t, "NAME     LAG\n"+`a\tb\nc  1`+"\n", out.String())
}
