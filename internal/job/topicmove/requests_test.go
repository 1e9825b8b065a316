package topicmove

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

func TestNoMoveBeginsWhileAnOlderReleaseMayRun(t *testing.T) {
	log, err := meta.Open(t.Context(), metatest.NewMemory("test").Join(), meta.Options{Node: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	_, err = log.Do(t.Context(), meta.CreateTopic{ID: topicID, Name: "orders", Partitions: 1})
	require.NoError(t, err)
	h := New(Options{Env: service.NewEnv(1, slog.New(slog.DiscardHandler), "test"), Meta: log, Catalog: topicview.New(1, nil, nil)})
	_, err = h.Handle(t.Context(), moveapi.Request{Action: moveapi.Start, Topic: "orders"})
	require.ErrorContains(t, err, "0.4.0")
}
