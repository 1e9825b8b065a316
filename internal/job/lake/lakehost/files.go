package lakehost

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/objstore"
)

// holds has the versions of a lake whose files clients are reading. They are only in the owner's memory: a new owner deletes
// nothing for the grace period, in which the clients renew them. The zero value is ready.
type holds struct {
	mu    sync.Mutex
	until map[int64]time.Time
}

func (h *holds) add(version int64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.until == nil {
		h.until = map[int64]time.Time{}
	}
	h.until[version] = now.Add(tableservice.FileHold)
}

// versions forgets the holds that have ended, and returns the others.
func (h *holds) versions(now time.Time) []int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.until, func(_ int64, until time.Time) bool { return !until.After(now) })
	return slices.Collect(maps.Keys(h.until))
}

// HoldFiles keeps the files of a version of a lake that this node owns for [tableservice.FileHold].
func (h *Host) HoldFiles(ctx context.Context, id meta.TableID, version int64) error {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return err
	}
	lake, err := h.current(ctx, id)
	if err != nil {
		return err
	}
	if lake == nil || version < 1 || version > lake.Version() {
		return tableservice.Errorf(tableservice.NotFound, "the lake has no version %d", version)
	}
	o.holds.add(version, h.o.Now())
	return nil
}

// Snapshot returns the current version of a lake that this node owns, and holds its files. It is nil before the first commit.
func (h *Host) Snapshot(ctx context.Context, id meta.TableID) (tableservice.Snapshot, error) {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return nil, err
	}
	state, err := lakestate.Get(h.o.Meta.View(), id)
	if err != nil || !state.Published() {
		return nil, err
	}
	lake, err := h.load(ctx, id, state)
	if err != nil {
		return nil, err
	}
	o.holds.add(lake.Version(), h.o.Now())
	return snapshot{owner: o, state: state, lake: lake, replaced: o.knownReplaced(state.MetadataKey)}, nil
}

type snapshot struct {
	owner *owner
	state lakestate.State
	lake  *laketable.Table
	// replaced is taken before the plan asks for the ends of the logs, so it reflects no change beyond them.
	replaced *replacedRows
}

func (s snapshot) Version() int64 { return s.lake.Version() }

func (s snapshot) End(id meta.BucketID) int64 { return s.lake.Offset(bucketOf(id)) }

func (s snapshot) RequestRound() { s.owner.loads.join(s.owner.rouse) }

func (s snapshot) Columns(t *tablecatalog.Table) ([]flightrpc.FileColumn, error) {
	definition := definitionOf(t)
	if s.lake.NeedsRewrite(definition) {
		s.RequestRound() // until then the table is read without its files
		return nil, laketable.ErrNeedsRewrite
	}
	return laketable.FileColumns(definition)
}

func (s snapshot) LogFiles(id meta.BucketID, start int64) ([]flightrpc.DataFile, bool) {
	if s.lake.AwaitsTrim(bucketOf(id), start) { // until then the table is read without its files
		s.RequestRound()
	}
	return s.lake.LogFiles(bucketOf(id), start)
}

func (s snapshot) KeyedFiles(id meta.BucketID) []flightrpc.DataFile {
	files := s.lake.KeyedFiles(bucketOf(id))
	if id.Bucket == 0 {
		files = append(files, s.lake.KeyedFiles(bucketOf(id).Shared())...)
	}
	return files
}

// ReadFile fills p with bytes of a data or delete file of a table's lake, which any node may own.
func (h *Host) ReadFile(ctx context.Context, id meta.TableID, name string, p []byte, offset int64) error {
	state, err := lakestate.Get(h.o.Meta.View(), id)
	if err == nil && !state.Published() { // the plan may be from a node that is ahead
		if err := jobrecord.CatchUp(ctx, h.o.Meta); err != nil {
			return err
		}
		state, err = lakestate.Get(h.o.Meta.View(), id)
	}
	if err != nil {
		return err
	}
	if !state.Published() {
		return tableservice.Errorf(tableservice.NotFound, "table %d has no lake: if it was just turned off, run the statement again", id)
	}
	c, err := h.cached(ctx, id, state.Prefix)
	if err != nil {
		return err
	}
	err = c.storage.ReadFile(ctx, name, p, offset)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return tableservice.Errorf(tableservice.NotFound,
			"the lake no longer has %.200q: run the statement again, and if that fails too, 'tidemark table repair'", name)
	case errors.Is(err, objstore.ErrInvalid):
		return tableservice.Errorf(tableservice.Invalid, "the lake has no Parquet file %.200q with %d bytes at %d", name, len(p), offset)
	}
	return err
}
