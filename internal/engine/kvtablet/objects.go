package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/uploadsource"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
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
func (s *snapshotStore) upload(ctx context.Context, dir string, f *file) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return transferPolicy.Do(ctx, func() error { return s.uploadOnce(ctx, dir, f) })
}

func (s *snapshotStore) uploadOnce(ctx context.Context, dir string, f *file) error {
	name := s.o.Env.fs.PathJoin(dir, f.Name)
	if f.isTable() && filepath.IsAbs(name) { // the others are in memory
		ctx = uploadsource.With(ctx, s.o.objectKey(*f), name)
	}
	local, err := s.o.Env.fs.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = local.Close() }()
	if info, err := local.Stat(); err != nil || info.Size() == 0 {
		return err
	}
	object, err := s.o.Objects.Create(ctx, s.o.objectKey(*f))
	if err != nil {
		return err
	}
	defer func() { _ = object.Abort() }()
	sum := crc32.New(castagnoli)
	if f.Size, err = io.Copy(io.MultiWriter(object, sum), local); err != nil {
		return err
	}
	f.CRC = sum.Sum32()
	s.o.Env.counters.UploadedBytes.Add(f.Size)
	err = object.Finish()
	if errors.Is(err, objstore.ErrExists) {
		return nil // the key is random, so this is an earlier try whose reply was lost
	}
	return err
}

// readRange fills p from an object of a snapshot. One that is missing or too short is a [logtablet.ErrDataLoss]. Lookups may be waiting, so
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
		return fmt.Errorf("%w: snapshot file is missing or truncated: %w", logtablet.ErrDataLoss, err)
	}
	return err
}

func wrongChecksum(key string, sum, expected uint32) error {
	return fmt.Errorf("%w: snapshot file %s has CRC %#08x, expected %#08x", logtablet.ErrDataLoss, key, sum, expected)
}

// readObject copies a file of a snapshot. One that is missing or corrupt is a [logtablet.ErrDataLoss].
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

// uploadCheckpoint returns the files of a new checkpoint. It uploads only table files, and reads the others for the [fileList].
func (s *snapshotStore) uploadCheckpoint(ctx context.Context) (files []file, err error) {
	fs, objectDir := s.o.Env.fs, s.newObjectDir()
	attempt := path.Base(objectDir)
	scratch, dir := fs.PathJoin(s.local.dir, "copy-"+attempt), fs.PathJoin(s.local.dir, "checkpoint-"+attempt)
	defer func() { err = errors.Join(err, fs.RemoveAll(scratch), fs.RemoveAll(dir)) }()
	isComplete := !s.local.isDownloading()
	if err := s.db.checkpoint(ctx, scratch, dir); err != nil {
		return nil, err
	}
	names, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	for _, f := range s.files {
		s.uploaded[f.Name] = f
	}
	files = make([]file, len(names))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentUploads)
	for i, name := range names {
		if f := s.uploaded[name]; f.isTable() {
			files[i] = f
			continue
		}
		group.Go(func() (err error) {
			f := file{Dir: objectDir, Name: name}
			if !f.isTable() {
				files[i], err = readSmallFile(fs, dir, name)
				return err
			}
			if err := s.upload(ctx, dir, &f); err != nil {
				return err
			}
			s.local.keep(dir, f)
			files[i] = f
			return nil
		})
	}
	err = group.Wait()
	for _, f := range files {
		if f.isTable() {
			s.uploaded[f.Name] = f
		}
	}
	if err != nil {
		return files, err
	}
	for i, f := range files {
		// Files of earlier releases get their checksum here too.
		if f.isTable() && f.Size > chunkBytes && f.TailCRC == 0 && (isComplete || f.Dir == objectDir) {
			files[i].TailCRC, err = checksumFrom(fs, fs.PathJoin(dir, f.Name), f.Size-chunkBytes)
			if err != nil {
				return nil, err
			}
		}
	}
	return files, nil
}

// readSmallFile returns a file with its content, for a [fileList].
func readSmallFile(fs vfs.FS, dir, name string) (file, error) {
	local, err := fs.Open(fs.PathJoin(dir, name))
	if err != nil {
		return file{}, err
	}
	content, err := io.ReadAll(local)
	f := file{Name: name, Size: int64(len(content)), CRC: crc32.Checksum(content, castagnoli), content: string(content)}
	return f, errors.Join(err, local.Close())
}
