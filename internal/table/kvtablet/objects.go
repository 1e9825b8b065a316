package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/uploadsource"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	transferTimeout = 10 * time.Minute // per file
	transferBytes   = 2 << 20
	transferTries   = 8
	downloads       = 4

	concurrentUploads, concurrentChecks = 4, 16 // files of one snapshot
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var transferBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: 5 * time.Second}

// retry repeats one request of a transfer while the store fails temporarily.
func retry(ctx context.Context, request func() error) error {
	failures := 0
	again := func(err error) bool {
		failures++
		return objstore.Retriable(err) && failures < transferTries
	}
	return transferBackoff.Retry(ctx, again, request)
}

// upload stores a local file and fills in its size and checksum. An empty file needs no object.
func (t *Tablet) upload(ctx context.Context, dir string, f *file) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return retry(ctx, func() error { return t.uploadOnce(ctx, dir, f) })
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

// restore replaces the local directory with the manifest's files.
func (t *Tablet) restore(ctx context.Context) (err error) {
	t.files, t.listBase, err = readList(ctx, t.o.Objects, t.o.Prefix, t.manifest)
	if err != nil {
		return err
	}
	if err := errors.Join(t.o.Env.fs.RemoveAll(t.dir), t.o.Env.fs.MkdirAll(t.dir, 0o700), t.pruneKept()); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(downloads)
	for _, f := range t.files {
		group.Go(func() error {
			if t.reuse(ctx, f) {
				return nil
			}
			err := t.download(ctx, f)
			if err == nil {
				t.keep(t.dir, f)
			}
			return err
		})
	}
	return group.Wait()
}

func (t *Tablet) download(ctx context.Context, f file) (err error) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	fs := t.o.Env.fs
	local, err := fs.Create(fs.PathJoin(t.dir, fs.PathBase(f.Name)), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	if err := readObject(ctx, t.o.Objects, t.o.Prefix, f, local); err != nil {
		return err
	}
	t.o.Env.counters.RestoredBytes.Add(f.Size)
	return nil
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
		err := retry(ctx, func() error { return objects.ReadRange(ctx, f.key(prefix), part, at) })
		if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrInvalid) {
			return fmt.Errorf("%w: snapshot file is missing or truncated: %w", tablet.ErrDataLoss, err)
		}
		if err != nil {
			return err
		}
		sum = crc32.Update(sum, castagnoli, part)
		if _, err := to.Write(part); err != nil {
			return err
		}
	}
	if sum != f.CRC {
		return fmt.Errorf("%w: snapshot file %s has CRC %#08x, expected %#08x", tablet.ErrDataLoss, f.key(prefix), sum, f.CRC)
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
