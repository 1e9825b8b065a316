package jobs

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

type testRecord struct {
	jobrecord.Record
	Paused bool `json:"paused"`
}

func TestARecordIsSavedOnlyOverTheVersionThatWasLoaded(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	conflict := errors.New("changed")
	var first, second testRecord
	found, err := jobrecord.Load(log.View(), "jobs/a", &first)
	require.NoError(t, err)
	require.False(t, found)
	require.NoError(t, jobrecord.Save(t.Context(), log, "jobs/a", &first, conflict))
	require.ErrorIs(t, jobrecord.Save(t.Context(), log, "jobs/a", &second, conflict), conflict)

	found, err = jobrecord.Load(log.View(), "jobs/a", &second)
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, first, second)
	second.Paused = true
	require.NoError(t, jobrecord.Save(t.Context(), log, "jobs/a", &second, conflict))
	require.ErrorIs(t, jobrecord.Save(t.Context(), log, "jobs/a", &first, conflict), conflict)
	stored, _ := log.View().Get("jobs/a")
	require.Equal(t, `{"v":1,"paused":true}`, string(stored.Value))
}

func TestAnUnreadableRecordIsRefusedByItsKey(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	for text, want := range map[string]string{
		`{"v":2}`:                  "metadata key jobs/a has version 2, this build reads 1",
		`{"v":2,"paused":"never"}`: "metadata key jobs/a has version 2, this build reads 1",
		`{}`:                       "metadata key jobs/a has version 0, this build reads 1",
		`{"v":1,"paused":"never"}`: "metadata key jobs/a: json: cannot unmarshal",
		`{`:                        "metadata key jobs/a: unexpected end",
	} {
		_, err := log.Do(t.Context(), meta.PutKv{Key: "jobs/a", Value: []byte(text)})
		require.NoError(t, err)
		found, err := jobrecord.Load(log.View(), "jobs/a", &testRecord{})
		require.False(t, found)
		require.ErrorContains(t, err, want)
	}
}

func TestMoreRecordsThanAnEntryTakesAreListedAndRemoved(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	var keys []string
	for i := range meta.MaxCommands + 2 {
		keys = append(keys, fmt.Sprintf("jobs/%03d", i))
		_, err := log.Do(t.Context(), jobrecord.Put(keys[i], testRecord{}))
		require.NoError(t, err)
	}
	full := log.View()
	require.NoError(t, jobrecord.Remove(t.Context(), log, keys[1:]...))
	require.Equal(t, []string{"000"}, jobrecord.Names(log.View(), "jobs/"))
	require.Equal(t, jobrecord.Names(full, "jobs/")[1:], jobrecord.ChangedNames(full, log.View(), "jobs/"))
}
