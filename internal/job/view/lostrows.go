package view

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// RestartAfterLoss makes the views compute their rows again that have read or written rows which the logs have lost. A round could not
// tell once other rows have those offsets. No node may be running, and all WALs must be closed.
func RestartAfterLoss(ctx context.Context, log *meta.Log) error {
	state := log.View()
	for id := range definedIDs(state) {
		last, err := loadCheckpoint(state, id)
		if err != nil {
			return err
		}
		if !last.hasLostRows(state) {
			continue
		}
		def, err := loadDefinition(state, id)
		if err != nil {
			return err
		}
		def.Repairs++
		if err := jobrecord.Save(ctx, log, tablecatalog.ViewKey(id), def, errors.New("a view was changed by a running node")); err != nil {
			return err
		}
	}
	return nil
}

func (c checkpoint) hasLostRows(state *meta.State) bool {
	for _, source := range c.Sources {
		if source.hasLostRows(state) {
			return true
		}
	}
	return c.View.hasLostRows(state)
}

func (p position) hasLostRows(state *meta.State) bool {
	for b, known := range p.Buckets {
		placed, exists := state.Bucket(p.id(b))
		if stored, _ := state.Stream(placed.Stream); exists && stored.End < known.End {
			return true
		}
	}
	return false
}
