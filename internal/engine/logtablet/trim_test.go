package logtablet_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// slowTrims is a catalog that shows a trim some time before it answers, as one does that saves itself in the object store.
type slowTrims struct {
	catalog.Catalog
	meanwhile func()
}

func (c slowTrims) TrimStream(ctx context.Context, n catalog.Node, id catalog.StreamID, epoch, start int64) error {
	defer c.meanwhile()
	return c.Catalog.TrimStream(ctx, n, id, epoch, start)
}

// Readers go on from the new log start, or from the lake, only if they can see that it has moved.
func TestReadThatFailsDuringATrimSeesTheNewLogStart(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(3)
		r.Catalog = slowTrims{r.Catalog, func() {
			_, err := r.Read(r.ctx, logtablet.ReadRequest{From: 0, To: 6})
			require.ErrorIs(t, err, logtablet.ErrOffsetOutOfRange)
			require.EqualValues(t, 6, r.LogStart())
		}}
		r.crash()
		require.NoError(t, r.Trim(r.ctx, 6))
	})
}
