package tableclient_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const wideSchema = "k int64, n int64, s string"

// startWide returns a table whose key 1 has a row of 1 MiB.
func startWide(t *testing.T) *fixture {
	f := start(t)
	f.create(wideSchema, protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}, Compression: "lz4"})
	f.write(wideSchema, fmt.Sprintf(`[1,0,"%s"]`, strings.Repeat("x", 1<<20)))
	return f
}

func TestAWriterHalvesABatchWithTooManyChangesAndStoresEachRowOnce(t *testing.T) {
	f := startWide(t)
	w := f.writer(tableclient.WriterOptions{})
	add := func(rows string) { require.NoError(t, w.Write(f.rows("k int64, n int64", rows))) }
	add(`[2,1]`)
	f.restart() // after a broken stream, the halves get a new epoch
	add(strings.Repeat(`[1,1] `, 64) + `[2,1]`)
	for range 6 {
		add(`[2,1]`)
	}
	require.NoError(t, w.Close())
	require.EqualValues(t, 72, w.Acknowledged())
	require.Equal(t, `[1,64] [2,8]`, f.read(tableclient.ReadOptions{Columns: []string{"k", "n"}}))
}
