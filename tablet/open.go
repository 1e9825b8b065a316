package tablet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Config describes a tablet to [Store.Tablet].
type Config struct {
	// Schema creates the tablet if it does not exist. For one that does, it is nil, the tablet's schema, or that followed by new
	// nullable columns, which are added. It may also lack the columns that were added last: reads then leave them out unless they
	// name them, and appends store nulls there.
	//
	// Dictionaries, views, run-end encodings and extension types are stored and read
	// as their plain types; the field's metadata keeps an extension's name under tidemark:extension:name.
	Schema *arrow.Schema
	// PrimaryKey makes a new tablet a changelog, whose rows each have a [Change]. It names the columns that identify a row, which are
	// never null; the tablet does not compare their values. For an existing tablet it is nil or the same as before.
	PrimaryKey []string
	// Retention trims the rows that were appended longer ago, and RetentionBytes those beyond about so many bytes of newer rows. They
	// are applied while the tablet is open and when it closes, and are not stored. Zero is no limit. An append of 64 KiB or
	// more counts with its compressed size.
	Retention      time.Duration
	RetentionBytes int64
}

// ownerTimeout is how long an open waits for another process to close a tablet. A dead one's liveness key expires sooner.
const ownerTimeout = 15 * time.Second

// Tablet opens a tablet, or creates it. A name has up to 120 ASCII letters, digits, _ and -, and may follow a database's name and
// a dot, as a table's does; the database "default" is the same as none. A new tablet or column is durable when it returns.
//
// With [Options.Etcd] it waits up to 15 s for another process to close the tablet or to be found dead, and then fails with [ErrInUse].
// Other errors to match are [ErrNotFound], [ErrInvalid] and [ErrCorrupt]. After an error the tablet is not open, although it or its
// new columns may exist, and the call can be repeated.
func (s *Store) Tablet(ctx context.Context, name string, c Config) (*Tablet, error) {
	if c.Retention < 0 || c.RetentionBytes < 0 {
		return nil, invalid("a retention cannot be negative")
	}
	ctx, leave, err := s.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	name = protocol.FullName(name)
	former, isFree := s.reserve(name)
	if !isFree {
		return nil, fmt.Errorf("tablet %q is %w in this process", name, ErrInUse)
	}
	t, err := s.openTablet(ctx, name, c, former)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		delete(s.tablets, name)
		return nil, s.explain(ctx, err)
	}
	s.tablets[name] = t
	return t, nil
}

// reserve keeps others from opening a name, unless its tablet is being opened or works. It returns the name's unfinished release, or nil.
func (s *Store) reserve(name string) (former *release, isFree bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, exists := s.tablets[name]
	if exists && (t == nil || t.log.Err() == nil) {
		return nil, false
	}
	s.tablets[name] = nil
	return s.releases[name], true
}

func bucketOf(table meta.TableID) meta.BucketID {
	return meta.BucketID{Table: table, Partition: meta.NoPartition}
}

func (s *Store) openTablet(ctx context.Context, name string, c Config, former *release) (*Tablet, error) {
	if former != nil {
		if err := s.await(ctx, former); err != nil && !errors.Is(err, ErrFailed) {
			return nil, err
		}
	}
	table, err := s.findOrCreate(ctx, name, c)
	if err != nil {
		return nil, err
	}
	if _, err := newColumns(table, c); err != nil {
		return nil, err
	}
	t := &Tablet{store: s, table: table, retention: bucket.Retention{Age: c.Retention, Bytes: c.RetentionBytes}, snapshotted: time.Now()}
	t.log, err = s.acquire(ctx, t)
	if err == nil {
		err = s.addColumns(ctx, t, c)
	}
	if err == nil {
		err = s.saveDefinition(ctx, t.table)
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.attemptLocked(&release{name: name, work: func(ctx context.Context) error { return s.closeLeftOpen(ctx, table.ID) }})
		return nil, err
	}
	t.id = idOf(s.metadata.log.ClusterID(), s.metadata.log.View(), t.table)
	t.columns = knownColumns(t.table.Newest(), c.Schema)
	return t, nil
}

// saveDefinition makes a table or columns durable that a failed call has left only in memory.
func (s *Store) saveDefinition(ctx context.Context, table *tablecatalog.Table) error {
	saved, exists := s.streams.SavedCatalog().TableByID(table.ID)
	if exists && saved.NewestSchema() == table.NewestSchema() {
		return nil
	}
	return s.streams.SaveCatalog(ctx)
}

// knownColumns leaves out the columns that were added after a schema, which may be nil.
func knownColumns(newest arrowcast.Version, known *arrow.Schema) arrowcast.Version {
	if known == nil || known.NumFields() == newest.Schema.NumFields() {
		return newest
	}
	positions := make([]int, known.NumFields())
	for i := range positions {
		positions[i] = i
	}
	columns := newest.At(positions)
	columns.Schema = arrow.NewSchema(columns.Schema.Fields(), new(newest.Schema.Metadata()))
	return columns
}

func (s *Store) findOrCreate(ctx context.Context, name string, c Config) (*tablecatalog.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	if err := errors.Join(tablecatalog.CheckName(name), s.metadata.log.CatchUp(ctx)); err != nil {
		return nil, err
	}
	table, err := s.tables.Table(name)
	if !errors.Is(err, tablecatalog.ErrNotFound) {
		return table, err
	}
	if c.Schema == nil {
		return nil, fmt.Errorf("tablet %q was %w; a Config with a Schema creates it", name, ErrNotFound)
	}
	table, err = s.tables.Create(ctx, name, c.Schema, protocol.Options{PrimaryKey: c.PrimaryKey})
	if errors.Is(err, tablecatalog.ErrExists) { // another process was first
		return s.tables.Table(name)
	}
	return table, err
}

// newColumns checks a configuration against a table, and returns the columns that it adds.
func newColumns(table *tablecatalog.Table, c Config) ([]arrow.Field, error) {
	key := table.Options.PrimaryKey
	if c.PrimaryKey != nil && !slices.Equal(c.PrimaryKey, key) {
		return nil, invalid("tablet %q has the primary key %q, not %q", table.Name, key, c.PrimaryKey)
	}
	if c.Schema == nil {
		return nil, nil
	}
	stored, given := table.Newest().Schema.Fields(), arrowcast.PlainSchema(c.Schema).Fields()
	if len(given) >= table.Versions[0].Schema.NumFields() { // an earlier version of the program lacks the added columns
		stored = stored[:min(len(stored), len(given))]
	}
	for i, f := range stored {
		isSame := i < len(given) && given[i].Name == f.Name && arrow.TypeEqual(given[i].Type, f.Type)
		if !isSame || (given[i].Nullable != f.Nullable && !slices.Contains(key, f.Name)) {
			return nil, invalid("column %d of tablet %q is %q of type %s with nullable=%t, and the schema differs there",
				i, table.Name, f.Name, f.Type, f.Nullable)
		}
	}
	return given[len(stored):], nil
}

// addColumns runs while the tablet is open here, so that no other process changes or misses the schema.
func (s *Store) addColumns(ctx context.Context, t *Tablet, c Config) (err error) {
	if t.table, err = s.tables.ByID(t.table.ID); err != nil {
		return err
	}
	added, err := newColumns(t.table, c)
	if err != nil || len(added) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	t.table, err = s.tables.Alter(ctx, t.table, protocol.Alteration{Add: protocol.Schema{Schema: arrow.NewSchema(added, nil)}}, nil)
	return err
}

// acquire opens a tablet's log under a new leader epoch, once no other process has it open.
func (s *Store) acquire(ctx context.Context, t *Tablet) (*bucket.Tablet, error) {
	id := bucketOf(t.table.ID)
	for deadline := time.Now().Add(ownerTimeout); ; {
		engine, err := s.streams.Engine(ctx) // which closes the streams of an engine that has failed
		if err != nil {
			return nil, err
		}
		view := s.metadata.log.View()
		placed, exists := view.Bucket(id)
		stored, _ := view.Stream(placed.Stream)
		switch {
		case !exists:
			return nil, fmt.Errorf("tablet %q %w", t.table.Name, tablecatalog.ErrNotFound)
		case !stored.Opened:
			log, err := s.lead(ctx, engine, t, id, placed.Stream)
			lostRace := errors.Is(err, meta.CoordinatorFenced) || errors.Is(err, catalog.ErrStreamNotClosed) || errors.Is(err, catalog.ErrStreamFenced)
			if !lostRace {
				return log, err
			}
		case int32(stored.Node) == s.metadata.member.Node():
			err = bucket.CloseLeftOpen(ctx, engine, stored)
		case time.Now().After(deadline):
			err = s.checkDead(ctx, t.table.Name, int32(stored.Node))
		}
		if err == nil {
			err = backoff.Sleep(ctx, 100*time.Millisecond)
		}
		if err != nil {
			return nil, err
		}
	}
}

// checkDead fails if a node lives. Otherwise the holder of the metadata lease is about to recover its appends.
func (s *Store) checkDead(ctx context.Context, name string, node int32) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	live, err := s.metadata.log.Live(ctx)
	if _, lives := live[node]; lives {
		return fmt.Errorf("tablet %q is %w in another process", name, ErrInUse)
	}
	return err
}

func (s *Store) lead(ctx context.Context, engine *stream.Engine, t *Tablet, id meta.BucketID, streamID catalog.StreamID) (*bucket.Tablet, error) {
	log, node := s.metadata.log, engine.Node()
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	epoch, err := meta.NewTables(log).LeadBucket(call, int32(node.ID), node.Epoch, id, log.View().Coordinator().Epoch)
	if err != nil {
		return nil, err
	}
	return bucket.Open(ctx, bucket.Options{
		Engine: engine, Stream: streamID, LeaderEpoch: int32(epoch), Schema: t.schemaOf,
		Store: tablecatalog.Snapshots{Log: log}, SnapshotKey: id.WriterSnapshotKey(), SnapshotRate: s.snapshotRate,
		Changelog: t.table.Keyed(), NeverSkips: true, WriterTTL: s.options.WriterTTL, Now: s.clock.Now,
		BackgroundCodec: func() arrowbatch.Codec { return t.table.DefaultCodec(log.View()) },
	})
}
