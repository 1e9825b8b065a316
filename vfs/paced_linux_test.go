package vfs

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPacedRemovalShrinksOnlyFilesThatNobodyElseHas(t *testing.T) {
	dir, content := t.TempDir(), bytes.Repeat([]byte{7}, 2*reclaimStep+1)
	p := NewPacedOS()
	defer p.Close()
	var sizes []int64
	p.pause = func() { sizes = append(sizes, p.pending.Load()) }
	for _, name := range []string{"alone", "linked", "open"} {
		require.NoError(t, os.WriteFile(dir+"/"+name, content, 0o600))
	}
	require.NoError(t, os.Link(dir+"/linked", dir+"/link"))
	reader, err := os.Open(dir + "/open")
	require.NoError(t, err)
	defer func() { _ = reader.Close() }()

	for _, name := range []string{"alone", "linked", "open"} {
		require.NoError(t, p.Remove(dir+"/"+name))
		require.ErrorIs(t, p.Remove(dir+"/"+name), fs.ErrNotExist)
		p.worker.Wait()
	}
	var want []int64
	if whole := int64(len(content)); mayHoldBack(reader, whole) {
		want = []int64{whole, 2 * reclaimStep, reclaimStep, whole, whole}
	}
	require.Equal(t, want, sizes)
	require.Zero(t, p.pending.Load())
	held, err := io.ReadAll(reader)
	require.NoError(t, err)
	linked, err := os.ReadFile(dir + "/link")
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, held) && bytes.Equal(content, linked))
}
