package journal_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
)

func TestSmallRoundsOverwriteZerosAndNeverRepeatAnEarlierRound(t *testing.T) {
	m := newFS(t)
	w := journal.NewWriter(journal.Options{FS: m, Dir: "data", Bytes: 4 << 20})
	defer func() { require.NoError(t, w.Close()) }()
	const large, mark = 300 << 10, "a large round"
	addRound(t, w, piece(0, 0, strings.Repeat(mark, large/len(mark))))
	addRound(t, w, piece(1, 0, "x"))
	length := len(bytesOf(t, m))
	for position := range int64(100) {
		addRound(t, w, piece(1, 1+position, "x"))
	}
	written := bytesOf(t, m)
	require.Len(t, written, length, "no sync had a new length to write")
	require.Equal(t, large/len(mark), bytes.Count(written, []byte(mark)), "the writer's buffer is reused")
	found, err := journal.Inspect(m, "data")
	require.NoError(t, err)
	require.NoError(t, found[0].Problem)
	require.Len(t, found[0].Held, 2)
}
