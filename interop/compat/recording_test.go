package compat

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

// isRecording makes the releases that are built replace their recordings.
var isRecording = os.Getenv("COMPAT_RECORD") != ""

// maxRecordingBytes keeps the repository small, since each release adds its recordings for good.
const maxRecordingBytes = 200 << 10

func (v version) recordingFile(name string) string {
	return filepath.Join("testdata", v.name, name+".zst")
}

// record stores a recording of the release.
func (v version) record(t *testing.T, name string, data []byte) {
	t.Helper()
	for _, local := range []string{filepath.Dir(t.TempDir()), v.tree, current.tree} {
		require.False(t, bytes.Contains(data, []byte(local)), "the recording has the local path %s", local)
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	require.NoError(t, err)
	compressed := encoder.EncodeAll(data, nil)
	require.LessOrEqual(t, len(compressed), maxRecordingBytes)
	file := v.recordingFile(name)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
	require.NoError(t, os.WriteFile(file, compressed, 0o644))
}

// recording returns what [version.record] has stored.
func (v version) recording(t *testing.T, name string) []byte {
	t.Helper()
	compressed, err := os.ReadFile(v.recordingFile(name))
	require.NoError(t, err, "run: make compat-record COMPAT_RELEASES=%s", v.name)
	data, err := zstd.DecodeTo(nil, compressed)
	require.NoError(t, err)
	return data
}

// listing returns the listing of an interface of the release. list makes one, and runs only to record it.
func (v version) listing(t *testing.T, name string, list func() []byte) []byte {
	t.Helper()
	switch {
	case isRecording && !v.isBuilt():
		t.Skip("it is not being recorded")
	case isRecording:
		v.record(t, name, list())
	}
	return v.recording(t, name)
}

// archive returns a directory as a tar file, without sockets, owners and times. It also leaves out the random bytes with which a
// store reserves disk space.
func archive(t *testing.T, dir string) []byte {
	var all bytes.Buffer
	out, files := tar.NewWriter(&all), os.DirFS(dir)
	require.NoError(t, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSocket || entry.Name() == ".reserve" {
			return err
		}
		if entry.IsDir() {
			return out.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o700})
		}
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err = out.Write(data)
		return err
	}))
	require.NoError(t, out.Close())
	return all.Bytes()
}

// extract is the inverse of [archive].
func extract(t *testing.T, archived []byte, dir string) {
	in := tar.NewReader(bytes.NewReader(archived))
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		path := filepath.Join(dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			require.NoError(t, os.MkdirAll(path, 0o700))
			continue
		}
		data, err := io.ReadAll(in)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, data, 0o600))
	}
}
