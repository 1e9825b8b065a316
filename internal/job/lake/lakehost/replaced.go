package lakehost

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A client can subtract changed keys itself, so the search for their positions is given up beyond these limits.
const (
	locateTimeout = time.Second
	locateBytes   = 1 << 20 // of a bucket's changelog
)

// replacedRows has the rows of one version of a lake that later changes have updated or deleted. The owner keeps the latest, so that
// a plan looks up only the keys that have changed since the plan before it. It is immutable.
type replacedRows struct {
	metadataKey string
	// ends has the offsets up to which the changelogs are reflected, where that is beyond the lake's.
	ends      map[meta.BucketID]int64
	positions laketable.Positions // ascending
}

// knownReplaced returns what earlier plans have found for a version of the lake.
func (o *owner) knownReplaced(metadataKey string) *replacedRows {
	if known := o.replaced.Load(); known != nil && known.metadataKey == metadataKey {
		return known
	}
	return &replacedRows{metadataKey: metadataKey, positions: laketable.Positions{}}
}

func (s snapshot) Replaced(ctx context.Context, ends map[meta.BucketID]int64) (map[string][]int64, error) {
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), locateTimeout) // only nodes may send tasks
	defer cancel()
	buckets := slices.Collect(maps.Keys(ends))
	found := make([]laketable.Positions, len(buckets))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentCalls)
	for i, id := range buckets {
		changes := laketable.Range{From: max(s.End(id), s.replaced.ends[id]), To: ends[id]}
		if changes.From == changes.To {
			continue
		}
		calls.Go(func() error {
			return supervisor.Guard(s.owner.host.o.Log, func() (err error) {
				found[i], err = s.replacedIn(ctx, id, changes)
				return err
			})
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	all := maps.Clone(s.replaced.positions)
	for _, positions := range found {
		for name, added := range positions {
			joined := slices.Concat(all[name], added)
			slices.Sort(joined)
			all[name] = slices.Compact(joined)
		}
	}
	s.owner.replaced.Store(&replacedRows{metadataKey: s.state.MetadataKey, ends: ends, positions: all})
	return all, nil
}

// replacedIn uses the index of the node that writes a bucket's files: its leader, or the owner if they are shared.
func (s snapshot) replacedIn(ctx context.Context, id meta.BucketID, changes laketable.Range) (laketable.Positions, error) {
	h := s.owner.host
	t := task{From: changes.From, End: changes.To, FetchBytes: locateBytes}
	if s.lake.Shares(bucketOf(id)) {
		reply, err := askLeader[fetched](ctx, h, s.state, id, t)
		if err != nil {
			return nil, err
		}
		return h.locate(ctx, s.lake, id, t, reply)
	}
	t.Locate = true
	reply, err := askLeader[laketable.Positions](ctx, h, s.state, id, t)
	if err != nil || reply == nil {
		return nil, err
	}
	return *reply, nil
}

// replyWithPositions answers a task with Locate.
func (h *Host) replyWithPositions(ctx context.Context, state lakestate.State, id meta.BucketID, t task, changes *fetched) (json.RawMessage, error) {
	lake, err := h.load(ctx, id.Table, state)
	if err != nil {
		return nil, err
	}
	positions, err := h.locate(ctx, lake, id, t, changes)
	if err != nil {
		return nil, tableservice.Errorf(tableservice.Precondition, "%v", err) // which the owner does not retry
	}
	return json.Marshal(positions)
}

// locate finds the rows that the changes of a task replace, in this node's index.
func (h *Host) locate(ctx context.Context, lake *laketable.Table, id meta.BucketID, t task, changes *fetched) (laketable.Positions, error) {
	ctx, done, err := h.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	table, err := h.o.Catalog.ByID(id.Table)
	if err != nil {
		return nil, err
	}
	index, err := h.keyIndex()
	if err != nil {
		return nil, err
	}
	return lake.Replaced(ctx, h.definition(table), bucketOf(id), laketable.Range{From: t.From, To: t.End}, changes.source(table), index)
}
