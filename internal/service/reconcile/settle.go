package reconcile

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Settle proposes what plan returns until it returns nothing. It is for conditional commands, which lose races.
func Settle(ctx context.Context, log *meta.Log, plan func(*meta.State) []meta.Command) error {
	for {
		commands := plan(log.View())
		if len(commands) == 0 {
			return nil
		}
		results, err := log.Propose(ctx, commands...)
		if err != nil {
			return err
		}
		for _, r := range results {
			if r.Code != meta.OK && r.Code != meta.TopicNotExist {
				return r.Err()
			}
		}
	}
}
