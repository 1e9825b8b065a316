package convert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestEventsAreOrderedByTimeAndThenByTheLogOfTheirDatabase(t *testing.T) {
	for _, sources := range [][2]string{
		{`{"ts_ms":1,"lsn":9}`, `{"ts_ms":2,"lsn":1}`},
		{`{"ts_ms":1,"lsn":null}`, `{"ts_ms":1,"lsn":1}`},
		{`{"ts_ms":1,"scn":"9"}`, `{"ts_ms":1,"scn":"10"}`},
		{`{"ts_ms":1,"file":"binlog.999999","pos":9}`, `{"ts_ms":1,"file":"binlog.1000000","pos":4}`},
	} {
		older, newer := orderOfJSON([]byte(sources[0])), orderOfJSON([]byte(sources[1]))
		require.True(t, older.Before(newer), sources)
		require.False(t, newer.Before(older) || older.Before(older) || Order{}.Before(older), sources)
	}
}

func TestAvroEventsBeforeATruncationAreSkipped(t *testing.T) {
	schemas := avroSchemas{texts: []string{`{"type":"record","name":"Envelope","fields":[
		{"name":"after","type":{"type":"record","name":"Value","fields":[{"name":"id","type":"int"}]}},
		{"name":"source","type":{"type":"record","name":"Source","fields":[{"name":"ts_ms","type":"long"},{"name":"lsn","type":["null","long"]}]}},
		{"name":"op","type":"string"}]}`}}
	c := New(protocol.IngestionSpec{Format: protocol.FormatDebezium}, schemas, 1<<20)
	truncation := Order{TimeMs: 7, Position: 5}
	c.SkipBefore(truncation)
	changes, err := c.Decode(t.Context(), recordsOf("", avro(1, 1, 7, 1, 4, "c"), "", avro(1, 0, 7, 1, 5, "t"), "", avro(1, 2, 7, 1, 6, "c")), nil)
	require.NoError(t, err)
	require.Equal(t, []Truncate{{1, truncation}}, changes.Truncates)
	require.Equal(t, []int32{2}, changes.Rows[0].Index)
}
