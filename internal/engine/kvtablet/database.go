package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const deletePoll = 10 * time.Millisecond

// database is the Pebble database on a tablet's local files. It knows nothing of the buffers or the changelog's offsets.
type database struct {
	o     *Options
	life  *lifetime
	local *localFiles

	pebble *pebble.DB // nil before open and after close

	compacted, filesReplaced chan struct{} // hold a token after a compaction has ended, for the applier and the host

	addingFiles sync.Mutex // held to write to Pebble
}

// open opens Pebble on the restored files, and starts their download if there is one.
func (d *database) open(bufferBytes int64) (err error) {
	fs, download := d.o.Env.fs, d.local.download
	if download != nil {
		fs = downloadFS{FS: fs, download: download}
	}
	fail := func(err error) { _ = d.life.fail(err) }
	d.pebble, err = d.o.Env.openPebble(fs, d.local.dir, bufferBytes, fail, d.compacted, d.filesReplaced)
	if err != nil || download == nil {
		return err
	}
	return download.start(d.pebble)
}

func (d *database) close() error {
	if d.pebble == nil {
		return nil
	}
	err := d.pebble.Close()
	d.pebble = nil
	return err
}

// reduceLevel0 waits for a compaction. Pebble starts one only if enough files overlap at one key. Ascending keys that are soon
// updated make each file overlap just the one before, which adds a sublevel all the same, so then it asks for one.
func (d *database) reduceLevel0() error {
	levels, err := d.pebble.SSTables()
	if err != nil || len(levels[0]) == 0 {
		return d.life.fail(err)
	}
	files := levels[0]
	if overlapDepth(files) > compactionDepth { // at that depth itself, a full base level can still keep Pebble from it
		return d.life.awaitOpen(d.life.ctx, d.compacted)
	}
	key := files[len(files)-1].Smallest.UserKey // Pebble adds all files that are linked to it by overlaps
	return d.life.fail(d.pebble.Compact(d.life.ctx, key, append(slices.Clip(key), 0), false))
}

// overlapDepth returns the most files whose ranges have one key in common.
func overlapDepth(files []pebble.SSTableInfo) (most int) {
	for _, first := range files {
		depth := 0
		for _, f := range files {
			if isWithin(first.Smallest.UserKey, f) {
				depth++
			}
		}
		most = max(most, depth)
	}
	return most
}

func isWithin(key []byte, file pebble.SSTableInfo) bool {
	return bytes.Compare(file.Smallest.UserKey, key) <= 0 && bytes.Compare(key, file.Largest.UserKey) <= 0
}

// write adds the entries that fill writes, in ascending order, to the files. They have about size bytes.
//
// Pebble ingests a file at the lowest level where nothing overlaps it. Few rows go through level 0 as a batch instead, because
// only there does Pebble bound the number of files.
func (d *database) write(size int, fill func(write func(entry) error) error) error {
	d.addingFiles.Lock()
	defer d.addingFiles.Unlock()
	if size >= d.o.Env.minIngestBytes {
		return d.ingest(fill)
	}
	batch := d.pebble.NewBatchWithSize(size + size/8)
	defer func() { _ = batch.Close() }()
	err := fill(func(e entry) error {
		if e.value == nil {
			return batch.Delete(e.key, nil)
		}
		return batch.Set(e.key, e.value, nil)
	})
	if err != nil {
		return err
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	flushed, err := d.pebble.AsyncFlush()
	if err != nil {
		return err
	}
	return d.life.awaitOpen(d.life.ctx, flushed)
}

// ingest adds a file with the entries that fill writes, in ascending order. It needs d.addingFiles, and never waits for Pebble's
// memtable, which write leaves empty.
func (d *database) ingest(fill func(write func(entry) error) error) error {
	e := d.o.Env
	name := e.fs.PathJoin(d.local.dir, "flush-"+rand.Text()[:10]+".sst")
	file, err := e.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	options := e.pebbleOptions(nil)
	options.EnsureDefaults()
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(file), options.MakeWriterOptions(0, d.pebble.TableFormat()))
	err = fill(func(e entry) error {
		if e.value == nil {
			return w.Delete(e.key)
		}
		return w.Set(e.key, e.value)
	})
	if err := cmp.Or(err, w.Close()); err != nil {
		return err
	}
	return d.pebble.Ingest(context.WithoutCancel(d.life.ctx), []string{name})
}

// compact is [pebble.DB.Compact]. Any error but the end of ctx fails the tablet.
func (d *database) compact(ctx context.Context, first, last []byte, split bool) error {
	err := d.pebble.Compact(ctx, first, last, split)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return d.life.fail(err)
}

// checkpoint writes a checkpoint of the database to dir, by way of scratch. Pebble's manifest lists the first and last key
// of files that are long gone, deleted keys among them. A database starts a new manifest with its first flush, so the
// checkpoint is taken of a copy that has just been opened.
func (d *database) checkpoint(ctx context.Context, scratch, dir string) (err error) {
	if err := d.pebble.Checkpoint(scratch); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	o := d.o.Env.pebbleOptions(fail)
	o.DisableAutomaticCompactions, o.DisableTableStats = true, true
	copied, err := pebble.Open(scratch, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, copied.Close()) }()
	flushed, err := copied.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return copied.Checkpoint(dir)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// firstKeysOfFiles returns ascending keys.
func (d *database) firstKeysOfFiles() (keys [][]byte, err error) {
	err = d.life.use(func() error {
		levels, err := d.pebble.SSTables()
		for _, file := range slices.Concat(levels...) {
			keys = append(keys, bytes.Clone(file.Smallest.UserKey))
		}
		return d.life.fail(err)
	})
	slices.SortFunc(keys, bytes.Compare)
	return keys, err
}

// awaitFileDeletions waits until Pebble has removed the files that compactions have replaced, which it does in the background.
func (d *database) awaitFileDeletions(ctx context.Context) error {
	for {
		if tables := d.pebble.Metrics().Table; tables.ObsoleteCount == 0 && tables.ZombieCount == 0 {
			return nil
		}
		if err := backoff.Sleep(ctx, deletePoll); err != nil {
			return err
		}
	}
}
