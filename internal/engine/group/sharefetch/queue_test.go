package sharefetch

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// silentCoordinator takes a change, and loses its answer.
type silentCoordinator struct {
	Coordinator
	onStore func(sharestate.State)
}

func (silentCoordinator) ShareSettings(string) Settings { return Settings{} }

func (c silentCoordinator) StoreShare(_ context.Context, _ string, _ assignor.Partition, _ int32, change sharestate.State) error {
	c.onStore(change)
	return errors.New("no answer")
}

func TestTheLogNamesARecordBeforeItIsGivenUp(t *testing.T) {
	var logged strings.Builder
	var givenUp int64
	coordinator := silentCoordinator{onStore: func(change sharestate.State) {
		givenUp = sharestate.Count(change.GivenUp)
		require.Contains(t, logged.String(), "offsets=3-4")
	}}
	exhausted := sharestate.Range{First: 3, Last: 4, Deliveries: 5, Failure: sharestate.Exhausted}
	q := &queue{
		manager: &Manager{o: Options{Coordinator: coordinator, Log: slog.New(slog.NewTextHandler(&logged, nil))}},
		log:     &partition.Log{},
		state:   sharepartition.New(sharestate.State{Next: 9, Pages: map[int64][]sharestate.Range{0: {exhausted}}}, 9),
	}
	q.ctx, q.stop = context.WithCancelCause(t.Context())
	q.commit()
	q.write(1)
	require.EqualValues(t, 2, givenUp)
}
