package topicadmin

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
)

const (
	tieringName = "remote.storage.enable"

	untieringTimeout = 12 * time.Second // two rounds of the tier at its default interval
	untieringPoll    = 20 * time.Millisecond
)

// awaitUntiered keeps the decision to turn tiering off in a topic's settings until it has been carried out. New settings that
// would make the topic's objects readable again wait for their deletion, and are refused if it takes too long.
func (a *Admin) awaitUntiered(t *meta.Topic, overrides map[string]string) error {
	next, err := a.catalog.Resolve(t.Name, overrides)
	if err != nil || a.catalog.Topic(a.meta.View(), t).Config.RemoteStorageEnable {
		return err
	}
	// A topic that has objects and no setting of its own counts as tiered, unless it asks for their deletion.
	if _, explicit := overrides[tieringName]; !next.RemoteStorageEnable && (explicit || next.RemoteLogDeleteOnDisable) {
		return nil
	}
	ctx, cancel := context.WithTimeout(a.env.Life, untieringTimeout)
	defer cancel()
	for tier.HasCheckpoint(a.meta.View(), t.ID) {
		if backoff.Sleep(ctx, untieringPoll) != nil {
			return &topicconfig.InvalidError{Violations: []error{&topicconfig.ConflictError{
				Names:  []string{tieringName},
				Reason: "tiering was turned off and the tiered records are still being deleted: try again later, or keep " + tieringName + "=false",
			}}}
		}
	}
	return nil
}
