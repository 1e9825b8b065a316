package journal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
)

// countingFile counts the bytes of ordinary writes.
type countingFile struct {
	vfs.File
	bytes int
}

func (f *countingFile) WriteAt(p []byte, position int64) (int, error) {
	f.bytes += len(p)
	return f.File.WriteAt(p, position)
}

// openAIO opens a new file as the journal does.
func openAIO(t *testing.T) (file *aioFile, ordinary *countingFile) {
	name := filepath.Join(t.TempDir(), FileName)
	require.NoError(t, os.WriteFile(name, nil, 0o600))
	direct, _, err := vfs.OS().(vfs.SyncedOpener).OpenSynced(name)
	if errors.Is(err, errors.ErrUnsupported) { // the kernel then writes during the submission
		direct, err = vfs.OS().Open(name, vfs.ReadWrite)
	}
	require.NoError(t, err)
	file, isAIO := withAIO(direct, name).(*aioFile)
	require.True(t, isAIO, "the kernel refuses asynchronous I/O")
	t.Cleanup(func() { require.NoError(t, file.Close()) })
	ordinary = &countingFile{File: file.File}
	file.File = ordinary
	return file, ordinary
}

func TestAnAsynchronousWriteIsCompleteWhenItReturns(t *testing.T) {
	file, ordinary := openAIO(t)
	const blocks = 4
	page, want := vfs.AlignedBuffer(vfs.DirectAlignment), make([]byte, blocks*vfs.DirectAlignment)
	for i := range 10 * blocks { // the first ones extend the file, which ext4 does during the submission
		position := i % blocks * len(page)
		copy(page, bytes.Repeat([]byte{byte(i + 1)}, len(page)))
		copy(want[position:], page)
		written, err := file.WriteAt(page, int64(position))
		require.NoError(t, err)
		require.Equal(t, len(page), written)
		clear(page)
	}
	got, err := os.ReadFile(file.name)
	require.NoError(t, err)
	require.Equal(t, want, got)
	require.Zero(t, ordinary.bytes)
}

func TestAFailedAsynchronousWriteIsReportedAndNotRepeated(t *testing.T) {
	file, ordinary := openAIO(t)
	unreadable, err := syscall.Mmap(-1, 0, vfs.DirectAlignment, syscall.PROT_NONE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	require.NoError(t, err)
	defer func() { require.NoError(t, syscall.Munmap(unreadable)) }()
	_, err = file.WriteAt(unreadable, 0)
	require.ErrorIs(t, err, syscall.EFAULT)
	require.ErrorContains(t, err, FileName)
	require.Zero(t, ordinary.bytes)
}

func TestAWriteThatTheKernelDoesNotTakeIsAnOrdinaryOne(t *testing.T) {
	file, ordinary := openAIO(t)
	file.request.opcode = 1000
	page := vfs.AlignedBuffer(vfs.DirectAlignment)
	copy(page, "round")
	_, err := file.WriteAt(page, 0)
	require.NoError(t, err)
	got, err := os.ReadFile(file.name)
	require.NoError(t, err)
	require.Equal(t, page, got)
	require.Equal(t, len(page), ordinary.bytes)
}
