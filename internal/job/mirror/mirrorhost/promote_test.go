package mirrorhost

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

func TestALogIsPromotedOnlyIfItHasAllThatTheSourceHas(t *testing.T) {
	equal := mirrorapi.Partition{State: mirrorapi.Mirroring, End: 10, SourceEnd: 10, Copied: 8}
	for want, change := range map[string]func(*mirrorapi.Partition){
		"the lag is 3":               func(p *mirrorapi.Partition) { p.End = 7 },
		"still write":                func(p *mirrorapi.Partition) { p.End = 11 },
		"orders-0 is starting":       func(p *mirrorapi.Partition) { p.State = mirrorapi.Starting },
		"orders-0 is failing: disk":  func(p *mirrorapi.Partition) { p.State, p.Reason = mirrorapi.Failing, "disk" },
		"open transaction":           func(p *mirrorapi.Partition) { p.OpenTransactions = 1 },
		"from offset 10 to 14 that ": func(p *mirrorapi.Partition) { p.SourceEnd = 15 },
	} {
		here := equal
		change(&here)
		err := compareLogs("orders", []offsetRange{{2, 10}}, map[int32]mirrorapi.Partition{0: here}).obstacle()
		require.ErrorContains(t, err, want)
		require.ErrorAs(t, err, new(waiting))
	}
	here := map[int32]mirrorapi.Partition{0: equal}
	require.Empty(t, compareLogs("orders", []offsetRange{{2, 10}}, here))
	require.ErrorContains(t, compareLogs("orders", []offsetRange{{2, 10}, {0, 0}}, here).obstacle(), "orders-1 is starting")

	require.ErrorContains(t, compareLogs("orders", []offsetRange{{5, 10}}, here).obstacle(), "orders-0 still has offsets 2 to 4")
	trimmed := compareLogs("orders", []offsetRange{{0, 10}}, here)
	require.NoError(t, trimmed.obstacle())
	require.Equal(t, []string{"orders-0 begins at offset 2 here and at 0 in the source"}, trimmed.texts())
}

func TestAFindingHoldsUpOnlyTheTopicsThatItConcerns(t *testing.T) {
	patterns, err := compile(mirrorapi.Spec{Topics: "orders|ledger|new"})
	require.NoError(t, err)
	p := &pass{
		conn: &connection{patterns: patterns}, mirrored: map[string]*mirrorstate.Topic{"orders": {}, "ledger": {}},
		source: sourceTopics{"new": {Topic: new("new")}, "other": {Topic: new("other")}},
	}
	obstacleTo := func(names ...string) error {
		p.only = names
		return p.obstacle()
	}
	p.add(blocking, "", "other", "a schema of a topic that is not mirrored")
	p.add(notice, "", everyTopic, "a group is ahead")
	require.NoError(t, obstacleTo())
	p.add(advice, "", everyTopic, "tables are not copied")
	differences, warnings := p.outcome()
	require.Len(t, differences, 2)
	require.Equal(t, []string{"tables are not copied"}, warnings)

	p.add(pending, "", "new", "not created")
	require.ErrorAs(t, obstacleTo(), new(waiting))
	p.add(blocking, "", "ledger", "paused")
	require.EqualError(t, obstacleTo(), "paused")
	require.NotErrorAs(t, obstacleTo("ledger"), new(waiting))
	require.NoError(t, obstacleTo("orders"))
	differences, _ = p.outcome()
	require.Equal(t, []string{"a group is ahead"}, differences)

	p.add(pending, "", everyTopic, "ACLs cannot be read")
	require.EqualError(t, obstacleTo("orders"), "ACLs cannot be read")
}

func TestARefusedSchemaHoldsUpItsTopicAndOthersOnlyIfTheyCouldMisreadRecords(t *testing.T) {
	source := sourceTopics{"my-orders": &kmsg.MetadataResponseTopic{}}
	for subject, topic := range map[string]string{
		"my-orders-value": "my-orders", "gone-key": "gone", "my-orders-com.shop.Order": "my-orders", "com.shop.Order": everyTopic, "my-types": everyTopic,
	} {
		require.Equal(t, topic, topicOfSubject(subject, source), subject)
	}
	invalid := wire.Errorf(wire.InvalidSchema, "invalid")
	require.Equal(t, blocking, refusalSeverity("orders", invalid))
	require.Equal(t, notice, refusalSeverity(everyTopic, invalid))
	require.Equal(t, blocking, refusalSeverity(everyTopic, fmt.Errorf("%w: id 1", registry.ErrConflict)))
	require.Equal(t, pending, refusalSeverity(everyTopic, errors.New("etcd does not answer")))
}

func TestATopicThatTheSourceHasCreatedAgainIsNotPromoted(t *testing.T) {
	p := &pass{source: sourceTopics{"orders": {TopicID: [16]byte{2}}}}
	copyOf := func(id [16]byte) *mirrorstate.Topic {
		return &mirrorstate.Topic{Name: "orders", SourceID: id}
	}
	require.True(t, p.checkContinues(copyOf([16]byte{2})))
	require.True(t, p.checkContinues(copyOf([16]byte{})), "the source had no topic ids before its upgrade")
	require.Empty(t, p.found)

	require.False(t, p.checkContinues(copyOf([16]byte{1})))
	require.ErrorContains(t, p.found.obstacle(), "re-created")
	require.NotErrorAs(t, p.found.obstacle(), new(waiting))
}

func TestAPromotionWaitsForOffsetsUnlessTheirGroupHasMembersHere(t *testing.T) {
	offset := kadm.Offset{Topic: "orders", At: 10}
	g := &group{name: "billing", source: []kadm.Offset{offset}}
	g.commit.Add(offset)
	obstacle := func() error {
		p := &pass{thorough: true}
		p.noteGroup(g)
		return p.found.obstacle()
	}
	require.ErrorAs(t, obstacle(), new(waiting))
	g.activeHere = true
	require.NoError(t, obstacle())
}
