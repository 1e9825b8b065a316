package browse

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSearchFindsTextThatJSONHoldsAsEscapes(t *testing.T) {
	value := []byte(`{"name": "Zo\u00eb M\u00DCller \ud83d\ude00", "url": "http:\/\/a", "path": "C:\\u0041", "odd": "\ud83d \u12 \q"} \`)
	for text, want := range map[string]bool{
		"zoë müller 😀": true, "http://a": true, `Zo\u00eb`: true, `C:\u0041`: true, `\u12 \q`: true, `C:\A`: false, "Muller": false,
	} {
		require.Equal(t, want, matcher{bytes.ToLower([]byte(text))}.in(value), text)
	}
}
