package laketable

import (
	"context"
	"fmt"
	"math"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tidemark-io/tidemark/internal/base/filefilter"
	"github.com/tidemark-io/tidemark/internal/base/scratchfs"
)

const minIndexBytes = 4 << 20

// indexDB is a Pebble database that starts empty, and is of no more use after its first error.
type indexDB struct {
	pebble   *pebble.DB
	fs       vfs.FS
	dir      string
	memtable int
	// failed ends with the first error.
	failed context.Context
	fail   context.CancelCauseFunc
}

func openIndexDB(dir string, memory int64) (db *indexDB, err error) {
	memory = max(memory, minIndexBytes)
	db = &indexDB{fs: scratchfs.New(vfs.NewMem()), dir: "index", memtable: int(min(memory/4, 64<<20))}
	if dir != "" {
		if dir, err = filepath.Abs(dir); err != nil {
			return nil, err
		}
		db.fs = scratchfs.New(vfs.Default)
		db.dir = filepath.ToSlash(dir)
	}
	if err := db.fs.RemoveAll(db.dir); err != nil {
		return nil, err
	}
	db.failed, db.fail = context.WithCancelCause(context.Background())
	o := &pebble.Options{
		FS: db.fs, Logger: quietLogger{}, DisableWAL: true, MaxOpenFiles: 128, MaxManifestFileSize: 64 << 10,
		CacheSize:    memory, // Pebble takes the memtables out of it
		MemTableSize: uint64(db.memtable),
		// Pebble would stall writes without a deadline; indexDB.commit waits instead.
		MemTableStopWritesThreshold: 1 << 16, L0StopWritesThreshold: math.MaxInt32,
		EventListener: &pebble.EventListener{
			BackgroundError: db.fail,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { db.fail(info.Details) },
		},
	}
	o.Levels[0].FilterPolicy = filefilter.Policy(memory)
	o.TargetFileSizes[0] = 8 << 20
	db.pebble, err = pebble.Open(db.dir, o)
	return db, err
}

// commit applies a batch, and waits for a flush if the memtables hold more than their share of the memory.
func (db *indexDB) commit(ctx context.Context, batch *pebble.Batch) error {
	if err := batch.Commit(pebble.NoSync); err != nil {
		return db.check(err)
	}
	if db.pebble.Metrics().MemTable.Size <= 2*uint64(db.memtable) {
		return db.check(nil)
	}
	flushed, err := db.pebble.AsyncFlush()
	if err != nil {
		return db.check(err)
	}
	select {
	case <-flushed:
	case <-db.failed.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return db.check(nil)
}

// check records an error of Pebble, and returns the first that there has been.
func (db *indexDB) check(err error) error {
	if err != nil {
		db.fail(err)
	}
	if first := context.Cause(db.failed); first != nil {
		return fmt.Errorf("index of row positions: %w", first)
	}
	return nil
}

func (db *indexDB) close() error {
	_ = db.pebble.Close() // its content is not needed again
	return db.fs.RemoveAll(db.dir)
}

// quietLogger drops Pebble's messages. Its errors reach the event listener.
type quietLogger struct{}

func (quietLogger) Infof(string, ...any)  {}
func (quietLogger) Errorf(string, ...any) {}

// Fatalf must not return.
func (quietLogger) Fatalf(format string, args ...any) {
	panic("pebble: " + fmt.Sprintf(format, args...))
}
