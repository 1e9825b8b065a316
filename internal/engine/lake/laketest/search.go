package laketest

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
)

// Search returns the keys of the objects that hold a value: as it is, in a zstd frame, or in a block of an Avro file. Give it a value
// that does not compress, and that is shorter than the bounds in a manifest.
func Search(t testing.TB, store objstore.Store, value string) (keys []string) {
	t.Helper()
	for object, err := range objstore.Objects(context.Background(), store.List, "") {
		require.NoError(t, err)
		data, err := store.Get(context.Background(), object.Key)
		if errors.Is(err, objstore.ErrNotFound) { // a server has deleted it since
			continue
		}
		require.NoError(t, err)
		forms := append(zstdFrames(t, data), data)
		if strings.HasSuffix(object.Key, ".avro") {
			forms = append(forms, avroBlocks(data)...)
		}
		if bytes.Contains(bytes.Join(forms, nil), []byte(value)) {
			keys = append(keys, object.Key)
		}
	}
	return keys
}

func zstdFrames(t testing.TB, data []byte) (frames [][]byte) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	require.NoError(t, err)
	defer decoder.Close()
	for {
		at := bytes.Index(data, []byte("\x28\xb5\x2f\xfd"))
		if at < 0 {
			return frames
		}
		frame, _ := decoder.DecodeAll(data[at:], nil) // what follows the frame is an error
		frames = append(frames, frame)
		data = data[at+1:]
	}
}

// avroBlocks inflates the blocks of an Avro file, each of which follows the marker that also ends the file.
func avroBlocks(data []byte) (blocks [][]byte) {
	for _, block := range bytes.Split(data, data[len(data)-16:])[1:] {
		reader := bytes.NewReader(block)
		_, _ = binary.ReadVarint(reader) // the count of records
		_, _ = binary.ReadVarint(reader) // the size
		inflated, _ := io.ReadAll(flate.NewReader(reader))
		blocks = append(blocks, inflated)
	}
	return blocks
}
