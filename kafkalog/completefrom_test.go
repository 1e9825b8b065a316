package kafkalog

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestTheFileOfCompleteFromIsStable(t *testing.T) {
	data := encodeCompleteFrom(258)
	require.Equal(t, "544d434f4d504c54"+"00000001"+"0000000000000102"+"c13684ad", hex.EncodeToString(data))
	offset, isValid := decodeCompleteFrom(data)
	require.True(t, isValid)
	require.EqualValues(t, 258, offset)
}

func TestCompleteFromIsDurableStaysWithinTheLogAndIsGuessedWithoutItsFile(t *testing.T) {
	fs := memfs.New()
	env := NewEnv(EnvOptions{FS: fs})
	open := func() *Log {
		l, err := Open(env, "log", Options{Config: DefaultConfig(), Contiguous: true, Replicated: true, HighWatermark: 12})
		require.NoError(t, err)
		return l
	}
	l := open()
	reopen := func(change func()) {
		require.NoError(t, l.Close())
		change()
		l = open()
	}
	require.NoError(t, l.RaiseCompleteFrom(11))
	for offset := int64(10); offset < 15; offset++ {
		b := batch.NewBuilder(batch.BuilderOptions{})
		b.Add(1, nil, []byte("value"))
		built, err := b.Build()
		require.NoError(t, err)
		_, err = l.AppendAt(built, offset)
		require.NoError(t, err)
	}
	reopen(func() {})
	require.EqualValues(t, 11, l.CompleteFrom())

	reopen(func() { require.NoError(t, vfs.WriteFileAtomic(fs, "log/"+completeFromFile, []byte("damaged"))) })
	require.EqualValues(t, 12, l.CompleteFrom(), "any committed offset may follow a removal")

	require.NoError(t, l.RaiseCompleteFrom(13))
	reopen(func() {
		other, err := Open(env, "log", Options{Config: DefaultConfig(), Contiguous: true})
		require.NoError(t, err)
		require.NoError(t, other.Close())
	})
	require.EqualValues(t, 12, l.CompleteFrom(), "the file has not outlived an Open that does not keep it current")

	require.NoError(t, l.RaiseCompleteFrom(100)) // and the process stops before it appends
	reopen(func() {})
	require.EqualValues(t, 15, l.CompleteFrom())

	require.NoError(t, l.TruncateTo(13))
	require.EqualValues(t, 13, l.CompleteFrom())
	require.NoError(t, l.Close())
	require.NoError(t, env.Close())
}
