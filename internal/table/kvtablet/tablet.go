// Package kvtablet keeps the current rows of one bucket of a primary-key table.
//
// The changelog, a log tablet, is the source of truth. A write merges its rows with the current ones, and appends the changes.
// These wait in the prewrite buffer, which reads do not see, until they are durable. Then they are applied to the active buffer.
// When that is full it is frozen, and flushed to Pebble as a sorted file. A key filter and the row cache save reads of the files.
//
// Local files are a cache: opening a tablet restores the newest snapshot, from the object store or from verified local copies, and
// replays the changelog after it. A large snapshot is downloaded in the background, and meanwhile a read fetches the ranges that it needs.
//
// Scans and prefix lookups sort the buffer's new rows and merge them with the files. A flush is cut where open scans began, and
// gives each a snapshot of Pebble instead, so a slow reader keeps no buffer in memory. A scan is split at Pebble's files, so that
// a spare core can decode ahead.
//
// The key filter is built by a scan, once the reads that found nothing have cost as much as that scan will. Stored rows have
// their integers packed, which saves as much as zstd would on numeric rows without tripling the cost of an uncached read.
package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [Open].
type Options struct {
	Env *Env
	// Name is unique among the open tablets of Env, whose expected number is Tablets.
	Name    string
	Tablets int
	// Log is the changelog. Only this tablet may append to it or trim it.
	Log   *tablet.Tablet
	Table protocol.Options
	// Now dates and expires the tombstones of versioned deletes. It defaults to the system clock.
	Now func() time.Time
	// Versions returns the table's current schema versions, indexed by id.
	Versions func() []arrowcast.Version
	// Objects holds the snapshot's files under Prefix, and Store its manifest under ManifestKey.
	Objects     objstore.Store
	Prefix      string
	Store       tablet.Store
	ManifestKey string
	// MayPack reports whether all nodes that may open a snapshot can read packed rows, as 0.4.0 cannot. Nil means that they can.
	MayPack func() bool
	// MayStoreList reports the same for a list of files that is in the object store, which 0.7.0 cannot read.
	MayStoreList func() bool
	// Fallback, if set, stands in for a snapshot that is missing or corrupt, and is stored as the next one before Open returns.
	Fallback *Copy
	// VerifyFirst makes Open wait until all files are local and verified, also those of a large snapshot.
	VerifyFirst bool
	// ReadOnly is for a changelog that no node has open. The tablet stores nothing, and must only be read and closed.
	ReadOnly bool
}

// Tablet is an open KV tablet. It is safe for concurrent use.
//
// Its locks are taken in this order:
//
//  1. writing (one write at a time) or saving (one snapshot or purge at a time), never both;
//  2. using, shared, which keeps Pebble open; only Close takes it exclusively;
//  3. addingFiles;
//  4. one of applying (the buffers, the count and their offset change together), the prewrite buffer's, or the changelog's;
//  5. a buffer's sorting, a shard of the row cache, a pending file's, or the block cache's reservation.
type Tablet struct {
	o           Options
	dir         string
	keptDir     string
	bufferBytes int64           // at which the active buffer is flushed
	life        context.Context // its cause is the tablet's error
	stop        context.CancelCauseFunc
	applier     sync.WaitGroup
	background  sync.WaitGroup // a flush, and the building of a filter
	download    *download      // nil if Open has waited for all files

	using sync.RWMutex // held for reading while db is used
	db    *pebble.DB   // nil once closed

	writing  sync.Mutex
	prewrite prewrite

	applying    sync.RWMutex
	applied     int64 // the buffers and Pebble have exactly the changelog below it
	active      *buffer
	frozen      *buffer         // that is being flushed, or nil
	count       rowCount        // at applied
	scans       map[*Scan]int64 // the offset of the oldest change whose replaced row each keeps
	unpurged    int64           // offset of the oldest change whose replaced row the buffers or files may hold, or purged
	appliedCost int64           // the replayCost of all that was applied
	unsaved     atomic.Int64    // the replayCost of what was applied since the last snapshot
	flushed     <-chan struct{} // of the buffer that was frozen last, or nil
	flushPoint  savePoint       // what the files have then

	// These agree with Pebble for all keys that no buffer has.
	cached cacheView
	filter atomic.Pointer[keyFilter] // may hold nil

	emptyReads atomic.Int64 // of keys that Pebble lacked, since the filter was built

	compacted, filesReplaced chan struct{} // hold a token after a compaction has ended, for the applier and the host
	snapshotBytes            atomic.Int64  // of the manifest's table files

	sweepFrom []byte // the next key to check for an expired tombstone; only the applier uses it

	addingFiles sync.Mutex  // held to write to Pebble
	handingOver atomic.Bool // see FinalSnapshot

	saving    sync.Mutex
	manifest  manifest
	files     []file // of the snapshot
	listBase  listBase
	uploaded  map[string]file // by name; a snapshot that follows a failed one does not upload them again
	unsettled bool            // the stored manifest may list other files than manifest, so none may be deleted
	swept     bool            // the store holds no files but the manifest's
}

// Open recovers the tablet. A snapshot that is missing or corrupt is an error only if the changelog was trimmed, and
// no [Options.Fallback] reaches to its start. Damage to a large snapshot may show only later: it then fails the tablet, and the next
// Open in the same [Env] verifies all files first.
func Open(ctx context.Context, o Options) (*Tablet, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	t := &Tablet{o: o, dir: o.Env.fs.PathJoin(o.Env.dir, o.Name), scans: map[*Scan]int64{}}
	t.bufferBytes, t.keptDir, t.cached = o.Env.register(t, o.Tablets), o.Env.kept.claim(o.Name), o.Env.rows.newView()
	t.active = newBuffer()
	t.life, t.stop = context.WithCancelCause(context.Background())
	t.prewrite.wake, t.compacted = make(chan struct{}, 1), make(chan struct{}, 1)
	t.filesReplaced = make(chan struct{}, 1)
	t.uploaded = map[string]file{}
	detach := context.AfterFunc(ctx, func() { t.stop(ctx.Err()) }) // a replay may be waiting for the download
	err := t.recover(ctx)
	if !detach() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	t.applier.Go(t.applyDurable)
	return t, nil
}

// Done is closed when the tablet has failed or is closed.
func (t *Tablet) Done() <-chan struct{} { return t.life.Done() }

// Err returns nil while the tablet and its changelog are open.
func (t *Tablet) Err() error {
	if t.life.Err() != nil {
		return context.Cause(t.life)
	}
	return t.o.Log.Err()
}

// fail stops the tablet after an error of the local store, which the next open rebuilds.
func (t *Tablet) fail(err error) error {
	if err == nil {
		return nil
	}
	t.stop(fmt.Errorf("%w: %w", tablet.ErrFailed, err))
	return t.Err()
}

// use runs f while the database is open.
func (t *Tablet) use(f func() error) error {
	t.using.RLock()
	defer t.using.RUnlock()
	if err := t.Err(); err != nil {
		return err
	}
	return f()
}

// Close ends scans and removes the local files, except the copy of the snapshot: see [Tablet.Discard]. It takes no snapshot
// and leaves the changelog open. Call it once.
func (t *Tablet) Close() (err error) {
	t.stop(tablet.ErrClosed)
	t.applier.Wait()
	t.using.Lock()
	defer t.using.Unlock()
	t.background.Wait()
	for u := t.prewrite.oldest(); u != nil; u = t.prewrite.oldest() {
		t.finish(u)
	}
	for s := range t.scans {
		err = errors.Join(err, s.source.files.Close())
		*s.source = rowSource{}
	}
	if t.db != nil {
		err = errors.Join(err, t.db.Close())
	}
	if t.download != nil {
		t.download.close()
		t.noteSuspect()
	}
	t.o.Env.unregister(t)
	t.db, t.scans = nil, nil
	t.active, t.frozen = nil, nil
	t.filter.Store(nil)
	t.o.Env.kept.release(t.o.Name)
	return errors.Join(err, t.o.Env.fs.RemoveAll(t.dir))
}
