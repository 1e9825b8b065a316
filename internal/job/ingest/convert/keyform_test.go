package convert

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestATombstoneDeletesOnlyTheRowThatHadItsKey(t *testing.T) {
	long := func(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }
	integer := func(n int32) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
	order := func(id int) string { return fmt.Sprintf(`{"id":%d}`, id) }
	const keySchema = `{"type":"record","name":"Key","fields":[{"name":"id","type":"long"}]}`
	for name, c := range map[string]struct {
		earlier   []string
		tombstone string
		want      string
	}{
		"text":                            {[]string{"1", order(1), "7", order(7)}, "7", "delete [7]"},
		"JSON":                            {[]string{order(1), order(1)}, order(7), "delete [7]"},
		"Avro":                            {[]string{avro(1, 1), order(1)}, avro(1, 7), "delete [7]"},
		"Long":                            {[]string{long(1), order(1), long(-7), order(-7)}, long(-7), "delete [-7]"},
		"Short":                           {[]string{"\x00\x01", order(1)}, "\x01\x00", "delete [256]"},
		"an Integer whose bytes are text": {[]string{integer(1), order(1)}, "1111", "delete [825307441]"},
		"text of four bytes":              {[]string{"1000", order(1000)}, "1111", "delete [1111]"},
		"text among Longs":                {[]string{long(1), order(1)}, "7", "failure"},
		"records without keys":            {[]string{"", order(1)}, "7", "delete [7]"},
		"the key of a customer":           {[]string{"7", order(1), "9", order(7)}, "7", "failure"},
		"one that matches by chance":      {[]string{"9", order(7), "1", order(1)}, "7", "failure"},
		"the Long of a customer":          {[]string{long(9), order(7)}, long(7), "failure"},
	} {
		spec := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}}
		_, lines := outcome(t, spec, []string{keySchema}, recordsOf(slices.Concat(c.earlier, []string{c.tombstone, ""})...))
		require.Equal(t, c.want, lines[len(lines)-1], name)
	}
}

func TestAStrayKeyCountsOnlyAmongTheLatestRecords(t *testing.T) {
	var e KeyEvidence
	e.add(false, false)
	for range keyEvidenceRecords {
		_, isRelated := e.form()
		require.False(t, isRelated)
		e.add(true, false)
	}
	form, isRelated := e.form()
	require.True(t, isRelated)
	require.Equal(t, decodedKey, form)
}
