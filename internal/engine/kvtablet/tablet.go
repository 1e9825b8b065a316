package kvtablet

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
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
	Log   *logtablet.Tablet
	Table protocol.Options
	// Now dates and expires rows, and the tombstones of versioned deletes. It defaults to the system clock.
	Now func() time.Time
	// RowTTL returns the table's current TTL, and must not block. By default there is none.
	RowTTL func() RowTTL
	// MayExpire reports whether Now can be trusted to remove rows, and must not block. The default is always.
	MayExpire func() bool
	// Versions returns the table's current schema versions, indexed by id.
	Versions func() []arrowcast.Version
	// Objects holds the snapshot's files under Prefix, and Store its manifest under ManifestKey.
	Objects     objstore.Store
	Prefix      string
	Store       logtablet.Store
	ManifestKey string
	// Fallback, if set, stands in for a snapshot that is missing or corrupt, and is stored as the next one before Open returns.
	Fallback *Copy
	// VerifyFirst makes Open wait until all files are local and verified, also those of a large snapshot.
	VerifyFirst bool
	// ReadOnly is for a changelog that no node has open. The tablet stores nothing, and must only be read and closed.
	ReadOnly bool
}

// Tablet is an open KV tablet. It is safe for concurrent use.
//
// It is made of parts, each of which uses only those that are listed before it. Its own methods are the steps that span several parts.
// The locks are taken in this order, after expirer.running (one expiry at a time):
//
//  1. changelog.writing (one write at a time) or snapshotStore.saving (one snapshot or purge at a time), never both;
//  2. lifetime.using, shared, which keeps Pebble open; only Close takes it exclusively;
//  3. database.addingFiles;
//  4. one of rowStore.applying (the buffers, the count and their offset change together), the prewrite buffer's, or the log's;
//  5. a buffer's sorting, a shard of the row cache, a pending file's, the time index's, or the block cache's reservation.
type Tablet struct {
	o *Options

	life      *lifetime
	local     *localFiles
	db        *database
	rows      *rowStore
	changelog *changelog
	snapshots *snapshotStore
	expirer   *expirer

	handingOver atomic.Bool // see FinalSnapshot
}

// newTablet takes the tablet's share of its environment, which Close gives back.
func newTablet(o *Options) *Tablet {
	e, life := o.Env, newLifetime(o.Log)
	local := &localFiles{o: o, life: life, dir: e.fs.PathJoin(e.dir, o.Name), keptDir: e.kept.claim(o.Name)}
	db := &database{o: o, life: life, local: local, compacted: make(chan struct{}, 1), filesReplaced: make(chan struct{}, 1)}
	rows := &rowStore{o: o, life: life, local: local, db: db, active: newBuffer(), scans: map[*Scan]int64{}, cached: e.rows.newView()}
	rows.loanReduced = make(chan struct{}, 1)
	e.register(rows, o.Tablets)
	changes := &changelog{o: o, life: life, rows: rows, prewrite: prewrite{wake: make(chan struct{}, 1)}}
	return &Tablet{
		o: o, life: life, local: local, db: db, rows: rows, changelog: changes,
		expirer:   &expirer{o: o, life: life, local: local, rows: rows, changelog: changes},
		snapshots: &snapshotStore{o: o, life: life, local: local, db: db, uploaded: map[string]file{}},
	}
}

// Open recovers the tablet. A snapshot that is missing or corrupt is an error only if the changelog was trimmed, and
// no [Options.Fallback] reaches to its start. Damage to a large snapshot may show only later: it then fails the tablet, and the next
// Open in the same [Env] verifies all files first.
func Open(ctx context.Context, o Options) (*Tablet, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.RowTTL == nil {
		o.RowTTL = func() RowTTL { return RowTTL{} }
	}
	if o.MayExpire == nil {
		o.MayExpire = func() bool { return true }
	}
	t := newTablet(&o)
	detach := context.AfterFunc(ctx, func() { t.life.stop(ctx.Err()) }) // a replay may be waiting for the download
	err := t.recover(ctx)
	if !detach() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	t.changelog.applier.Go(t.changelog.applyDurable)
	return t, nil
}

// Done is closed when the tablet has failed or is closed.
func (t *Tablet) Done() <-chan struct{} { return t.life.ctx.Done() }

// Err returns nil while the tablet and its changelog are open.
func (t *Tablet) Err() error { return t.life.Err() }

// Close ends scans and removes the local files, except the copy of the snapshot: see [Tablet.Discard]. It takes no snapshot
// and leaves the changelog open. Call it once.
func (t *Tablet) Close() error {
	t.life.stop(logtablet.ErrClosed)
	t.changelog.applier.Wait()
	t.life.using.Lock()
	defer t.life.using.Unlock()
	t.rows.background.Wait()
	t.changelog.dropPending()
	err := errors.Join(t.rows.closeScans(), t.db.close())
	if t.local.download != nil {
		t.local.download.close()
		t.noteSuspect()
	}
	t.rows.release()
	t.o.Env.snapshotBytes.Add(-t.snapshots.snapshotBytes.Load())
	t.o.Env.kept.release(t.o.Name)
	return errors.Join(err, t.o.Env.fs.RemoveAll(t.local.dir))
}
