package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"path"
	"slices"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// minDeltaBaseBytes is the size below which a list is always written whole.
	minDeltaBaseBytes = 16 << 10
	// maxDeltaListBytes bounds what a delta may expand to.
	maxDeltaListBytes = 128 << 20
	deltaDictionaryID = 1

	baseName, deltaName = "FILES", "FILES.delta"
)

func isListKey(key string) bool { return path.Base(key) == baseName || path.Base(key) == deltaName }

// fileList names the objects that hold a snapshot's list of files.
//
// A list is one line with a JSON array of [file], followed by the contents of the files that have no object. These are Pebble's manifest
// and options. The array and Pebble's manifest both have an entry for each table file, so a long list is stored as its difference from an
// earlier one.
type fileList struct {
	Base file `json:"base"`
	// Delta, if present, is the list as a zstd frame whose raw dictionary is Base. Otherwise Base is the list.
	Delta file `json:"delta,omitzero"`
	// DeltaBytes is the size of all deltas of Base so far. Once they have cost as much as a new base, one is written.
	DeltaBytes int64 `json:"delta_bytes,omitempty"`
	// Bytes is the size of the listed files.
	Bytes int64 `json:"bytes"`
}

// objects accepts a nil list.
func (l *fileList) objects() []file {
	switch {
	case l == nil:
		return nil
	case l.Delta.Size == 0:
		return []file{l.Base}
	}
	return []file{l.Base, l.Delta}
}

// listBase is a stored list to which the next delta can refer. The zero value makes the next list a whole one.
type listBase struct {
	object file
	text   []byte
}

func newListBase(object file, text []byte) listBase {
	if len(text) < minDeltaBaseBytes {
		return listBase{}
	}
	return listBase{object: object, text: text}
}

func encodeList(files []file) ([]byte, error) {
	text, err := json.Marshal(files)
	text = append(text, '\n')
	for _, f := range files {
		text = append(text, f.content...)
	}
	return text, err
}

func decodeList(text []byte) (files []file, _ error) {
	line, contents, _ := bytes.Cut(text, []byte{'\n'})
	if err := json.Unmarshal(line, &files); err != nil {
		return nil, err
	}
	for i, f := range files {
		if f.Size < 0 || (f.isInList() && f.Size > int64(len(contents))) {
			return nil, fmt.Errorf("file %s has the impossible size %d", f.Name, f.Size)
		}
		if f.isInList() {
			files[i].content = string(contents[:f.Size])
			contents = contents[f.Size:]
		}
	}
	if len(contents) > 0 {
		return nil, fmt.Errorf("%d bytes belong to no file", len(contents))
	}
	return files, nil
}

func encodeDelta(base, text []byte) ([]byte, error) {
	// Faster levels have tables that are too small to find the start of a long dictionary.
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderDictRaw(deltaDictionaryID, base), zstd.WithEncoderLevel(zstd.SpeedBetterCompression),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<bits.Len(uint(len(base)+len(text)))))
	if err != nil {
		return nil, err
	}
	return encoder.EncodeAll(text, nil), nil
}

func decodeDelta(base, delta []byte) ([]byte, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderDictRaw(deltaDictionaryID, base), zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxMemory(maxDeltaListBytes))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(delta, nil)
}

// storeList writes a list of files to one new object, and returns the base for the list after it.
func (s *snapshotStore) storeList(ctx context.Context, files []file) (*fileList, listBase, error) {
	text, err := encodeList(files)
	if err != nil {
		return nil, listBase{}, err
	}
	list := &fileList{Bytes: totalBytes(files)}
	base, before := s.listBase, s.manifest.List
	if before != nil && before.Base == base.object && len(base.text)+len(text) < maxDeltaListBytes {
		delta, err := encodeDelta(base.text, text)
		if err != nil {
			return nil, listBase{}, err
		}
		if spent := before.DeltaBytes + int64(len(delta)); spent < int64(len(text)) {
			list.Base, list.DeltaBytes = base.object, spent
			list.Delta, err = s.putObject(ctx, deltaName, delta)
			return list, base, err
		}
	}
	list.Base, err = s.putObject(ctx, baseName, text)
	return list, newListBase(list.Base, text), err
}

func (s *snapshotStore) putObject(ctx context.Context, name string, data []byte) (file, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	f := file{Dir: s.newObjectDir(), Name: name, Size: int64(len(data)), CRC: crc32.Checksum(data, castagnoli)}
	s.o.Env.counters.UploadedBytes.Add(f.Size)
	err := retrying(s.o.Objects).PutIfAbsent(ctx, s.o.objectKey(f), data)
	if errors.Is(err, objstore.ErrExists) {
		return f, nil // the key is random, so this is an earlier try whose reply was lost
	}
	return f, err
}

// readList returns the files of a snapshot. A list that is missing or corrupt is a [logtablet.ErrDataLoss].
func readList(ctx context.Context, objects objstore.Store, prefix string, m manifest) ([]file, listBase, error) {
	if m.List == nil {
		return slices.Clone(m.Files), listBase{}, nil
	}
	var base, delta bytes.Buffer
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return readObject(ctx, objects, prefix, m.List.Base, &base) })
	group.Go(func() error { return readObject(ctx, objects, prefix, m.List.Delta, &delta) })
	if err := group.Wait(); err != nil {
		return nil, listBase{}, err
	}
	text := base.Bytes()
	var deltaErr error
	if delta.Len() > 0 {
		text, deltaErr = decodeDelta(text, delta.Bytes())
	}
	files, err := decodeList(text)
	if err := cmp.Or(deltaErr, err); err != nil {
		return nil, listBase{}, fmt.Errorf("%w: list of snapshot files %s: %w", logtablet.ErrDataLoss, m.List.Base.key(prefix), err)
	}
	return files, newListBase(m.List.Base, base.Bytes()), nil
}
