package lakehost

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// takeTurn waits until neither a round nor a command works on the lake. The caller then calls endTurn.
func (o *owner) takeTurn(ctx context.Context) error {
	select {
	case o.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (o *owner) endTurn() { <-o.turn }

// betweenRounds runs f, which commits to the lake of a table that this node owns, in place of a round.
func (h *Host) betweenRounds(ctx context.Context, id meta.TableID, f func(context.Context, *round) error) error {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return err
	}
	ctx, done, err := h.enter(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := o.takeTurn(ctx); err != nil {
		return err
	}
	defer o.endTurn()
	return ownersError(supervisor.Guard(h.o.Log, func() error { return f(ctx, &round{host: h, owner: o}) }))
}
