package decode_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/schema"
	"github.com/tidemark-io/tidemark/internal/schema/decode"
)

func TestAProjectionGivesOneValueForEachRecordOfAnySchema(t *testing.T) {
	const kept = `{"name":"at","type":{"type":"long","logicalType":"timestamp-nanos"}},{"name":"raw","type":{"type":"fixed","name":"F","size":2}},` +
		`{"name":"u","type":["int","string"]}`
	r := registryOf(t, schema.Avro, recordOf(`{"name":"id","type":"int"},{"name":"gone","type":"int"},`+kept), recordOf(idField+","+kept+","+noteField))
	p, err := decode.NewProjection(r, r.schemas[1], false)
	require.NoError(t, err)
	const values = `"at":"1969-12-31T23:59:59.000000001Z","raw":"aGk=","u":{"string":"7"}`
	var failed []int
	for i, record := range []decode.Record{
		r.json(t, 1, "", `{"id":1,"gone":5,`+values+`}`), {}, framed(2, []byte{2}), plain(`{"note":"n","id":"x"}`)[0], r.json(t, 2, "", `{"id":1,`+values+`}`),
	} {
		if _, err := p.Add(t.Context(), record); err != nil {
			failed = append(failed, i)
		}
	}
	require.Equal(t, []int{2, 3}, failed)
	rows := p.Finish()
	var got []string
	for i := range rows.Len() {
		got = append(got, string(arrowtext.AppendJSON(nil, rows, i)))
	}
	const row = `{"id":1,"at":"1969-12-31T23:59:59.000000001Z","raw":"hi","u":{"int":null,"string":"7"},"note":null}`
	require.Equal(t, []string{row, "null", "null", "null", row}, got)
}
