package decode_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

func TestJSONColumnsGrowWithTheKeys(t *testing.T) {
	d := decode.New(nil, decode.Options{})
	out := decodeAll(t, d, plain(`{"id":1,"later":null,"tags":[]}`, "\xef\xbb\xbf { \"id\" : 2.5, \"user\": {\"n\\u0061me\":\"a\\\"\\n\"} }", `null`, `{}`)...)
	require.Equal(t, []string{"id float64, user struct<name string>"}, out.columns)
	require.Equal(t, []string{`{"id":1.0,"user":null}`, `{"id":2.5,"user":{"name":"a\"\n"}}`, "", `{"id":null,"user":null}`}, out.records)

	out = decodeAll(t, d, plain(`{"id":4}`, `{"user":{"at":"2026-01-02T03:04:05Z"},"tags":[[true],null],"day":"25/03/2026"}`)...)
	require.Equal(t, []string{`{"id":4.0,"user":null,"tags":null,"day":null}`,
		`{"id":null,"user":{"name":null,"at":"2026-01-02T03:04:05Z"},"tags":[[true],null],"day":"25/03/2026"}`}, out.records)
	require.Equal(t, "id float64, user struct<name string, at timestamp(us, UTC)>, tags list<list<bool>>, day string", out.columns[0])
}

func TestJSONIsReadAsTheExpectedColumns(t *testing.T) {
	d := decode.New(nil, decode.Options{})
	d.Expect(columns(t, "n int32, text string, raw binary, price decimal(9,2), m map<string, int64>, ok bool"))
	out := decodeAll(t, d, plain(
		`{"n":1,"text":{"a":[1]},"raw":"aGk=","price":1.5,"m":{"a":1},"ok":"true"}`,
		`{"text":"x","m":{"a":1,"b":"x"}}`, `{"n":1.5}`, `{"m":{"a":1,"a":2}}`, `{"n":`, `{"n":"7","ok":false}`)...)
	require.Equal(t, []string{
		`{"n":1,"text":"{\"a\":[1]}","raw":"hi","price":1.50,"m":{"a":1},"ok":true}`,
		`error: field "m": "x" is not a valid int64`,
		`error: field "n": "1.5" would lose digits as int32`,
		`error: field "m": the key "a" occurs twice`,
		`error: invalid JSON: "{\"n\":"`,
		`{"n":7,"text":null,"raw":null,"price":null,"m":null,"ok":false}`,
	}, out.records)
	require.Len(t, out.columns, 1)

	decodeAll(t, d, plain(`{"new":1}`)...)
	d.Expect(nil)
	require.Equal(t, []string{"new string"}, decodeAll(t, d, plain(`{"new":"x"}`)...).columns)
}

func TestJSONThatIsNoObjectIsWrapped(t *testing.T) {
	run, err := decode.New(nil, decode.Options{Key: true}).Next(t.Context(), plain(`5`, ` 6 `))
	require.NoError(t, err)
	require.True(t, run.Wrapped)
	require.Equal(t, "key", run.Rows.ColumnName(0))
	require.Equal(t, "[5 6]", run.Rows.Column(0).String())
}

func TestTheNumberOfJSONKeysIsBounded(t *testing.T) {
	var texts []string
	for i := range 2100 {
		texts = append(texts, fmt.Sprintf(`{"k%d":1}`, i))
	}
	d := decode.New(nil, decode.Options{})
	failed := 0
	for records := plain(texts...); len(records) > 0; {
		run, err := d.Next(t.Context(), records)
		require.NoError(t, err)
		for _, f := range run.Failures {
			require.ErrorContains(t, f.Err, "up to 2000 different keys")
		}
		failed, records = failed+len(run.Failures), records[run.Count:]
	}
	require.Equal(t, 100, failed)
}
