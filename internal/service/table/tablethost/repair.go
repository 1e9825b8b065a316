package tablethost

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// RepairOptions are the options of [Host.RepairSnapshot].
type RepairOptions struct {
	// Execute makes the changes. Quick compares only the sizes of files.
	Execute, Quick bool
	// Lake returns the rows that the table's lake has of the bucket, or nil if there is no lake.
	Lake func(context.Context) (*kvtablet.Copy, error)
}

// SnapshotRepair is what [Host.RepairSnapshot] has done, or would do.
type SnapshotRepair struct {
	// Damage is empty if the snapshot is sound.
	Damage []kvtablet.Damage
	// FromLake is false if the bucket's local files or its changelog have all rows.
	FromLake bool
}

// RepairSnapshot reads the snapshot of a primary-key bucket that this node leads, and replaces it if it is damaged. If nothing has all
// of its rows, the error is a [logtablet.ErrDataLoss], and the snapshot stays as it is.
func (h *Host) RepairSnapshot(ctx context.Context, id meta.BucketID, o RepairOptions) (r SnapshotRepair, err error) {
	view := h.o.Meta.View()
	if !h.o.leads(view, id) {
		return r, ErrNotLeader
	}
	objects, err := h.o.Streams.Bucket(ctx)
	if err != nil {
		return r, err
	}
	current := func(context.Context) (*meta.State, error) { return h.o.Meta.View(), nil }
	r.Damage, err = verifySnapshot(ctx, VerifyOptions{Store: objects, Cluster: h.o.Meta.ClusterID(), View: current, Deep: !o.Quick}, view, id)
	if err != nil || len(r.Damage) == 0 {
		return r, err
	}

	open, _ := h.Peek(id)
	hasLocalFiles := open != nil && open.KV.CanRewriteSnapshot(ctx, r.Damage)
	var fallback *kvtablet.Copy
	if log, _ := h.o.Meta.View().Stream(streamOf(view, id).id); !hasLocalFiles && log.Start > 0 {
		fallback, err = copyFrom(ctx, o, log.Start)
		if err != nil {
			return r, fmt.Errorf("%s: %s: %w", r.Damage[0].Key, r.Damage[0].Problem, err)
		}
		r.FromLake = true
	}
	if !o.Execute {
		return r, nil
	}
	var b *Bucket
	if hasLocalFiles {
		b, err = h.Bucket(ctx, id)
	} else {
		b, err = h.slots.reopen(ctx, id, fallback)
	}
	if err != nil {
		return r, err
	}
	defer b.Release()
	return r, limited(ctx, h.runner.snapshots, func(ctx context.Context) error { return b.KV.RewriteSnapshot(ctx, r.Damage) })
}

// copyFrom returns the lake's rows if a changelog with this start has all later changes. Reading them ends with ctx.
func copyFrom(ctx context.Context, o RepairOptions, logStart int64) (*kvtablet.Copy, error) {
	const remedy = "put the file back from a copy of the store"
	rows, err := o.Lake(ctx)
	switch {
	case err != nil:
		return nil, err
	case rows == nil:
		return nil, fmt.Errorf("%w: the changelog begins at offset %d, and the table has no lake; %s", logtablet.ErrDataLoss, logStart, remedy)
	case rows.Offset < logStart:
		return nil, fmt.Errorf("%w: the lake ends at offset %d, and the changelog begins at %d; %s, or read the older rows from the lake with an engine",
			logtablet.ErrDataLoss, rows.Offset, logStart, remedy)
	}
	each := rows.Each
	rows.Each = func(opening context.Context, use func(arrow.RecordBatch) error) error {
		both, cancel := context.WithCancel(opening)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		return each(both, use)
	}
	return rows, nil
}

// reopen closes a bucket, or ends its attempts to open, and opens it with a fallback, which may be nil. The caller releases it.
func (st *slotTable) reopen(ctx context.Context, id meta.BucketID, fallback *kvtablet.Copy) (*Bucket, error) {
	st.mu.Lock()
	_, running := st.fallbacks[id]
	s := st.byID[id]
	if !running {
		st.fallbacks[id] = fallback
	}
	st.mu.Unlock()
	if running {
		return nil, fmt.Errorf("%w: another repair is restoring %s", ErrUnavailable, id)
	}
	defer func() {
		st.mu.Lock()
		defer st.mu.Unlock()
		delete(st.fallbacks, id)
	}()
	if s != nil {
		s.stop()
		select {
		case <-s.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for {
		b, err := st.bucket(ctx, id)
		if !errors.Is(err, errNotOpenYet) {
			return b, err
		}
	}
}

func (st *slotTable) fallback(id meta.BucketID) (rows *kvtablet.Copy, isRepair bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	rows, isRepair = st.fallbacks[id]
	return rows, isRepair
}
