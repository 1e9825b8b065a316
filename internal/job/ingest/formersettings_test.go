package ingest

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func excluding(field string) protocol.AlterIngestion {
	return protocol.AlterIngestion{Name: "i", Set: map[string]json.RawMessage{"exclude": jobrecord.Encode([]string{field})}}
}

// newKeyedIngestion stores the ingestion "i" and its table, and no topic.
func newKeyedIngestion(t *testing.T, level meta.Level) (*Service, *definition, *tablecatalog.Table) {
	s := newBareService(registrytest.Log(t, 0))
	member, err := meta.Join(t.Context(), s.o.Meta, meta.MemberOptions{})
	require.NoError(t, err)
	defer member.Close()
	require.NoError(t, member.RaiseLevel(t.Context(), level))
	table, err := s.o.Catalog.Create(t.Context(), "db.rows", arrowtest.Schema("id int64, amt int64"), protocol.Options{PrimaryKey: []string{"id"}})
	require.NoError(t, err)
	d := &definition{Name: "i", Topic: "t", TopicID: meta.TopicID{1}, Table: table.Name, Source: 1}
	d.bindTo(table)
	require.NoError(t, s.definitions.storeWithKey(t.Context(), d, d.progressKey(), jobrecord.Encode(progress{})))
	return s, d, table
}

func storedDefinition(t *testing.T, s *Service) *definition {
	d, err := loadDefinition(s.o.Meta.View(), "i")
	require.NoError(t, err)
	return d
}

func TestDuringAnUpgradeSettingsChangeOnlyWithoutRejectedRecords(t *testing.T) {
	s, d, _ := newKeyedIngestion(t, meta.LevelRelease0110)
	_, err := s.Alter(t.Context(), excluding("a"))
	require.NoError(t, err)
	require.Nil(t, storedDefinition(t, s).FormerSettings, "an older node would drop them")

	require.NoError(t, s.o.Meta.DoAll(t.Context(), jobrecord.Put(d.progressKey(), progress{Errors: 1})))
	_, err = s.Alter(t.Context(), excluding("b"))
	require.ErrorContains(t, err, "once every node runs release 0.12.0")
	require.Equal(t, []string{"a"}, storedDefinition(t, s).Exclude)
	_, err = s.Alter(t.Context(), protocol.AlterIngestion{Name: "i", TakeOver: true})
	require.NoError(t, err, "this changes no key")
}

func TestDuringAnUpgradeARebuildStoresNoFormerNames(t *testing.T) {
	for level, want := range map[meta.Level]int{meta.LevelRelease0110: 0, meta.NewestLevel: 1} {
		s, _, table := newKeyedIngestion(t, level)
		require.Len(t, s.o.Catalog.InheritedNames(table, protocol.Reshape{Drop: []string{"amt"}}), want)
	}
}

func TestForgettingSettingsIsNoted(t *testing.T) {
	s, _, _ := newKeyedIngestion(t, meta.NewestLevel)
	for n := 1; n <= maxFormerSettings+1; n++ {
		_, err := s.Alter(t.Context(), excluding(fmt.Sprint("f", n)))
		require.NoError(t, err)
		former := storedDefinition(t, s).FormerSettings
		require.Len(t, former.Keys, min(n, maxFormerSettings))
		require.Equal(t, n > maxFormerSettings, former.ForgottenMs > 0)
	}
}

func TestADeletionWhoseClientHasGoneStillSealsTheTopicUnlessDuringAnUpgrade(t *testing.T) {
	for level, want := range map[meta.Level]bool{meta.LevelRelease0110: false, meta.NewestLevel: true} {
		s, d, _ := newKeyedIngestion(t, level)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		s.SealTopics(gone, []meta.TopicID{d.TopicID})
		require.Equal(t, want, topicseal.Has(s.o.Meta.View(), d.TopicID))
	}
}

func TestADefinitionFromBeforeAnUpgradeSaysSinceWhenItKnowsItsSettings(t *testing.T) {
	for level, want := range map[meta.Level]bool{meta.LevelRelease0110: false, meta.NewestLevel: true} {
		s, _, _ := newKeyedIngestion(t, level)
		require.Equal(t, want, storedDefinition(t, s).SettingsSinceMs > 0)

		unchanged := &definition{}
		var p progress
		s.definitions.noteKeepingSettings(unchanged, &p)
		require.Equal(t, want, unchanged.unrecordedUntilMs(p) <= s.o.Now().UnixMilli())
	}
}
