package browse

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSearchFindsTextThatJSONHoldsAsEscapes(t *testing.T) {
	value := []byte(`{"name": "Zo\u00eb M\u00DCller \ud83d\ude00", "url": "http:\/\/a", "path": "C:\\u0041", "odd": "\ud83d \u12 \q"} \`)
	for text, want := range map[string]bool{
		"zoë müller 😀": true, "http://a": true, `Zo\u00eb`: true, `C:\u0041`: true, `\u12 \q`: true, `C:\A`: false, "Muller": false,
	} {
		require.Equal(t, want, newMatcher(text).in(value), text)
	}
}

func TestSearchFindsTextAsARecordsPageShowsIt(t *testing.T) {
	const order = `{"id":7,"tags":["a b","Zo\u00eb \"Z\""],"to":{"city" : "Oslo` + "\u202e" + `"}}`
	for _, test := range []struct {
		value, text string
		want        bool
	}{
		{order, `"id": 7`, true},
		{order, `  "id": 7,   "tags": [     "a b",`, true},
		{order, `"city": "Oslo\u202e"`, true},
		{order, `Zoë \"Z\"`, true},
		{order, `"id": 8`, false},
		{order, `["ab"`, false},
		{"plain,text", "plain, text", false},
		{"\x00\xffA", "00 FF 41", true},
		{"\x00\xffA", "ff 42", false},
		{"A", "41", false},
	} {
		require.Equal(t, test.want, newMatcher(test.text).in([]byte(test.value)), test.text)
	}
}
