package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// largeSectorFS has direct writes, but only of whole pages.
type largeSectorFS struct{ *memfs.FS }

func (f largeSectorFS) OpenSynced(name string) (vfs.File, int, error) {
	file, err := f.Open(name, vfs.ReadOnly) // a write to it would fail
	return file, vfs.DirectAlignment, err
}

func TestARoundIsDurableWithAndWithoutDirectWrites(t *testing.T) {
	for name, wrap := range map[string]func(*memfs.FS) vfs.FS{
		"direct":        func(m *memfs.FS) vfs.FS { return m },
		"large sectors": func(m *memfs.FS) vfs.FS { return largeSectorFS{m} },
		"none":          func(m *memfs.FS) vfs.FS { return struct{ vfs.FS }{m} },
	} {
		mem := memfs.New()
		w := NewWriter(Options{FS: wrap(mem), Dir: ".", Bytes: 64 << 10})
		_, err := w.Begin(1000)
		require.NoError(t, err)
		require.NoError(t, w.Add(Entry{}, 3, func(dst []byte) ([]byte, error) { return append(dst, "abc"...), nil }))
		require.NoError(t, w.Commit())
		require.Equal(t, name == "direct", w.file.isDirect)
		found, err := Inspect(mem.CrashClean(), ".")
		require.NoError(t, err)
		require.Equal(t, []Inspection{{Name: FileName, Held: []Held{{Bytes: 3}}}}, found, name)
		require.NoError(t, w.Close())
	}
}
