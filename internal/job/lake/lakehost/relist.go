package lakehost

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// relistInterval is the least time between two searches for lost manifests, each of which reads them all.
const relistInterval = time.Minute

// relisting is what an owner remembers of its tries to replace lost manifests.
type relisting struct {
	tried time.Time
	// declined is the key of a metadata file whose repair needs an operator. Finding that out may read many files.
	declined string
}

// replaceLostManifests is called after a round, and reports whether it has repaired the lake. A manifest lists files of many buckets,
// and engines need them all, so no bucket can go on without it. The caller has the turn.
func (o *owner) replaceLostManifests(ctx context.Context) (repaired bool) {
	h := o.host
	due := o.failure() != nil && h.o.Now().Sub(o.relisting.tried) >= relistInterval
	if !due {
		return false
	}
	o.relisting.tried = h.o.Now()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := supervisor.Guard(h.o.Log, func() (err error) {
		repaired, err = o.relist(ctx)
		return err
	})
	if err != nil && ctx.Err() == nil {
		h.o.Log.Warn("cannot replace missing or damaged manifests of a lake", "table", o.name, "error", err)
	}
	return repaired
}

func (o *owner) relist(ctx context.Context) (repaired bool, err error) {
	h := o.host
	state, err := lakestate.Get(h.o.Meta.View(), o.id)
	if err != nil || !state.Published() || state.MetadataKey == o.relisting.declined { // the round has reported the error
		return false, nil
	}
	if lakestate.KeepsCutOff(h.o.Meta.View(), o.id) { // the store may have other rows at the same offsets
		return false, nil
	}
	if !h.hasLostManifests(ctx, state) {
		return false, nil
	}
	work := &repair{round: &round{host: h, owner: o}, execute: true, unattended: true}
	if err := work.run(ctx, nil); err != nil {
		return false, err
	}
	if !work.committed {
		o.relisting.declined = state.MetadataKey
		return false, nil
	}
	h.o.Log.Warn("replaced missing or damaged manifests of a lake; the snapshots that had them have expired",
		"table", o.name, "findings", work.result.Findings)
	return true, nil
}

func (h *Host) hasLostManifests(ctx context.Context, state lakestate.State) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	storage, err := h.storage(ctx, state.Prefix)
	return err == nil && laketable.HasLostManifests(ctx, storage, pointerOf(state))
}
