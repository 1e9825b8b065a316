package jobs

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// Owners is a kind of job that runs with the rights of a user.
type Owners interface {
	// OwnedBy names the jobs that would stop if the user with a principal were deleted, as in `view "shop.totals"`.
	OwnedBy(principal string) ([]string, error)
}

// OwnedBy returns a function that is [Owners.OwnedBy] for several kinds, as of the latest metadata.
func OwnedBy(log *meta.Log, kinds ...Owners) func(ctx context.Context, principal string) ([]string, error) {
	return func(ctx context.Context, principal string) (all []string, err error) {
		if err := jobrecord.CatchUp(ctx, log); err != nil {
			return nil, err
		}
		for _, kind := range kinds {
			owned, err := kind.OwnedBy(principal)
			if err != nil {
				return nil, err
			}
			all = append(all, owned...)
		}
		return all, nil
	}
}
