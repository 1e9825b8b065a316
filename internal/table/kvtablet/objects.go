package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/uploadsource"
	"github.com/tidemark-io/tidemark/internal/storeretry"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	transferTimeout  = 10 * time.Minute // per file
	transferBytes    = 2 << 20
	firstReadTimeout = 10 * time.Second

	concurrentUploads, concurrentChecks = 4, 16 // files of one snapshot
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// transferPolicy repeats the steps of a transfer that are more than a plain call of the store.
var transferPolicy = storeretry.Policy{Tries: storeretry.Foreground}

func retrying(objects objstore.Store) objstore.Store {
	return storeretry.Wrap(objects, transferPolicy.Tries, nil)
}

// upload stores a local file and fills in its size and checksum. An empty file needs no object.
func (t *Tablet) upload(ctx context.Context, dir string, f *file) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return transferPolicy.Do(ctx, func() error { return t.uploadOnce(ctx, dir, f) })
}

func (t *Tablet) uploadOnce(ctx context.Context, dir string, f *file) error {
	name := t.o.Env.fs.PathJoin(dir, f.Name)
	if f.isTable() && filepath.IsAbs(name) { // the others are in memory
		ctx = uploadsource.With(ctx, t.objectKey(*f), name)
	}
	local, err := t.o.Env.fs.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = local.Close() }()
	if info, err := local.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	object, err := t.o.Objects.Create(ctx, t.objectKey(*f))
	if err != nil {
		return err
	}
	defer func() { _ = object.Abort() }()
	sum := crc32.New(castagnoli)
	if f.Size, err = io.Copy(io.MultiWriter(object, sum), local); err != nil {
		return err
	}
	f.CRC = sum.Sum32()
	t.o.Env.counters.UploadedBytes.Add(f.Size)
	err = object.Finish()
	if errors.Is(err, objstore.ErrExists) {
		return nil // the key is random, so this is an earlier try whose reply was lost
	}
	return err
}

// readRange fills p from an object of a snapshot. One that is missing or too short is a [tablet.ErrDataLoss]. Lookups may be waiting, so
// a request that hangs is soon repeated. It gets more time at each try, in case the network is only slow.
func readRange(ctx context.Context, objects objstore.Store, key string, p []byte, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	timeout := firstReadTimeout
	err := transferPolicy.Do(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := objects.ReadRange(attempt, key, p, offset)
		if err != nil && attempt.Err() != nil && ctx.Err() == nil {
			err = fmt.Errorf("%w: reading %s took longer than %s", objstore.ErrTransient, key, timeout)
			timeout *= 2
		}
		return err
	})
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrInvalid) {
		return fmt.Errorf("%w: snapshot file is missing or truncated: %w", tablet.ErrDataLoss, err)
	}
	return err
}

func wrongChecksum(key string, sum, expected uint32) error {
	return fmt.Errorf("%w: snapshot file %s has CRC %#08x, expected %#08x", tablet.ErrDataLoss, key, sum, expected)
}

// readObject copies a file of a snapshot. One that is missing or corrupt is a [tablet.ErrDataLoss].
func readObject(ctx context.Context, objects objstore.Store, prefix string, f file, to io.Writer) error {
	if f.isInList() {
		_, err := io.WriteString(to, f.content)
		return err
	}
	buffer, sum := make([]byte, min(max(f.Size, 0), transferBytes)), uint32(0)
	for at := int64(0); at < f.Size; at += transferBytes {
		part := buffer[:min(f.Size-at, transferBytes)]
		if err := readRange(ctx, objects, f.key(prefix), part, at); err != nil {
			return err
		}
		sum = crc32.Update(sum, castagnoli, part)
		if _, err := to.Write(part); err != nil {
			return err
		}
	}
	if sum != f.CRC {
		return wrongChecksum(f.key(prefix), sum, f.CRC)
	}
	return nil
}

// DeleteSnapshots removes all objects of a closed tablet.
func DeleteSnapshots(ctx context.Context, objects objstore.Store, prefix string) error {
	return deleteObjects(ctx, objects, prefix, func(string) bool { return false })
}

func deleteObjects(ctx context.Context, objects objstore.Store, prefix string, keep func(key string) bool) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	objects = retrying(objects)
	for page, err := range objstore.Pages(ctx, objects.List, prefix) {
		if err != nil {
			return err
		}
		var keys []string
		for _, object := range page {
			if !keep(object.Key) {
				keys = append(keys, object.Key)
			}
		}
		if err := objects.Delete(ctx, keys...); err != nil {
			return err
		}
	}
	return nil
}
