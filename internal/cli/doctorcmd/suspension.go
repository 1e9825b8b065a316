package doctorcmd

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// examineSuspension reports that the metadata of a stopped single node suspends deletion. A running server says so in /readyz.
func examineSuspension(ctx context.Context, dataDir string) []Finding {
	found, err := offline.InspectMeta(ctx, offline.MetaSource{DataDir: dataDir})
	if err != nil || found.State == nil || !topicview.SuspendsDeletion(found.State) { // other checks report metadata that cannot be read
		return nil
	}
	return []Finding{warn("retention", "%s", topicview.SuspensionNotice)}
}
