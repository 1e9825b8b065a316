package stamps

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
)

func TestFileFormat(t *testing.T) {
	s := &Store{fs: logtest.NewFS(t), dir: logtest.Dir}
	require.NoError(t, s.Put([]Entry{{42, 43, 99}}))
	data := logtest.StoredFile(t, s.fs, s.path(42))
	require.Equal(t, "0000"+"000000000000002a"+"000000000000002b"+"0000000000000063", hex.EncodeToString(data))
	entries, err := decode("f", slices.Concat(data, data[2:]))
	require.NoError(t, err)
	require.Equal(t, []Entry{{42, 43, 99}}, entries)
	for _, bad := range [][]byte{data[:1], data[2:], data[:25], slices.Concat([]byte{0, 1}, data[2:]), slices.Concat(data, data[2:25], []byte{1})} {
		_, err := decode("f", bad)
		require.ErrorIs(t, err, logerr.ErrStorage)
	}
}

func TestStampsSpanFiles(t *testing.T) {
	s := &Store{fs: logtest.NewFS(t), dir: logtest.Dir}
	const count = 5 * fileEntries
	for _, first := range []int64{1, 0} { // the even offsets commit later
		var entries []Entry
		for offset := first; offset < count; offset += 2 {
			entries = append(entries, Entry{offset, offset, uint64(offset) + 1})
		}
		for chunk := range slices.Chunk(entries, 300) {
			require.NoError(t, s.Put(chunk))
		}
	}
	s, err := Load(s.fs, s.dir)
	require.NoError(t, err)
	require.Greater(t, len(s.files), 2)
	for offset := range int64(count) {
		stamp, _ := s.Lookup(offset)
		require.Equal(t, uint64(offset)+1, stamp)
	}
}
