package ingest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

type emptyRegistry struct{ schema.Source }

func (emptyRegistry) ByID(context.Context, int32) (*schema.Schema, error) {
	return nil, schema.ErrNotFound
}

func TestARecordWaitsForItsSchemaOnlyWhileAMirrorMayCopyIt(t *testing.T) {
	for name, c := range map[string]struct {
		registry string
		state    partition.MirrorState
		absent   []string
		waits    bool
	}{
		"mirrored":           {registry: "http://source", state: partition.Mirroring, waits: true},
		"another is skipped": {registry: "http://source", state: partition.Promoting, absent: []string{"8"}, waits: true},
		"skipped":            {registry: "http://source", state: partition.Mirroring, absent: []string{"7"}},
		"promoted":           {registry: "http://source", state: partition.Promoted},
		"without schemas":    {state: partition.Mirroring},
	} {
		t.Run(name, func(t *testing.T) {
			log := registrytest.Log(t, meta.NewestLevel)
			mirror := mirrorstate.Mirror{Name: "m", Spec: mirrorapi.Spec{Registry: c.registry}}
			require.NoError(t, mirror.Save(t.Context(), log))
			topic := mirrorstate.Topic{Name: "t", Mirror: "m", State: c.state}
			require.NoError(t, topic.Save(t.Context(), log))
			d := &definition{Topic: "t", AbsentSchemas: c.absent}
			w := New(Options{Meta: log, Schemas: emptyRegistry{}}).Host.newWorker(d, supervisor.NewJob(supervisor.Options{}))

			changes, err := convert.New(d.IngestionSpec, w.schemas(), 1<<20).Decode(t.Context(), []convert.Record{{Value: []byte{0, 0, 0, 0, 7, 2}}}, nil)
			if c.waits {
				require.ErrorContains(t, err, `waiting for mirror "m"`)
				require.Equal(t, &blocker{Schema: "7"}, firstBlocker([]supervisor.Failure{{Err: err}}))
			} else {
				require.NoError(t, err)
				require.ErrorIs(t, changes.Failures[0].Err, schema.ErrNotFound)
			}
		})
	}
}
