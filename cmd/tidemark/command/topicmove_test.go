package command

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// hasFiles reports whether the data directory has any directory of a topic, also one that waits for its removal.
func (s mirrorSide) hasFiles(topic string) bool {
	entries, err := s.FS.List(nodetest.DataDir)
	require.NoError(s.t, err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), topic+"-") {
			return true
		}
	}
	return false
}

func TestAMovedTopicKeepsItsBatchesTransactionsAndLeaderEpochs(t *testing.T) {
	t.Parallel()
	s := newMirrorSide(t, nil)
	s.run("topic", "create", "orders", "-p", "2", "--config", "file.delete.delay.ms=0")
	write(t, s.client(), "orders", 0, "deleted", "a")
	s.CutPower(nodetest.Cut{Seed: 1}) // for a second leader epoch
	s.Start()
	inTxn := s.client(kgo.TransactionalID("app"))
	transact(t, inTxn, "orders", kgo.TryAbort, "aborted")
	transact(t, inTxn, "orders", kgo.TryCommit, "b")
	require.NoError(t, inTxn.BeginTransaction())
	write(t, inTxn, "orders", 0, "open")
	_, err := s.admin().DeleteRecords(within(t), kadm.OffsetsList{{Topic: "orders", At: 1}}.Offsets())
	require.NoError(t, err)
	before := s.batches("orders", 1)

	s.fails("--to object", "topic", "move", "orders", "--to", "disk")
	s.fails("does not exist", "topic", "move", "nothing", "--to", "object")
	require.Equal(t, "orders stays on disk\n", s.run("topic", "move", "orders", "--cancel").Out)
	require.Equal(t, "orders is on object storage\n", s.run("topic", "move", "orders", "--to", "object").Out)
	require.JSONEq(t, `{"topic":"orders","state":"object"}`, s.run("topic", "move", "orders", "--to", "object", "-o", "json").Out)
	s.fails("cannot go back", "topic", "move", "orders", "--cancel")
	s.eventually(func(c *assert.CollectT) { require.False(c, s.hasFiles("orders")) })

	require.Equal(t, before, s.batches("orders", 1))
	stable, err := s.admin().ListCommittedOffsets(within(t), "orders")
	require.NoError(t, err)
	require.EqualValues(t, 6, stable["orders"][0].Offset)
	require.Greater(t, stable["orders"][0].LeaderEpoch, int32(1))
	require.NoError(t, inTxn.EndTransaction(within(t), kgo.TryCommit))
	write(t, s.client(), "orders", 0, "c")
	require.Equal(t, []string{"1=a", "4=b", "6=open", "8=c"}, s.readUntil("orders", kgo.NewOffset().AtStart(), "c"))
	for epoch := range int32(2) {
		require.Equal(t, []string{"4=b", "6=open", "8=c"}, s.readUntil("orders", kgo.NewOffset().At(4).WithEpoch(epoch), "c"))
	}
}

func TestAMoveTakesTheTieredRecordsAlongAndRetentionGoesOn(t *testing.T) {
	t.Parallel()
	machine := nodetest.New(t)
	machine.Config.TierInterval = 10 * time.Millisecond
	machine.Config.RetentionCheck = 20 * time.Millisecond
	s := newMirrorSide(t, machine)
	s.run("topic", "create", "orders", "--config", "remote.storage.enable=true", "--config", "local.retention.ms=1", "--config", "retention.ms=-1")
	producer, now := s.client(), time.Now()
	old := &kgo.Record{Topic: "orders", Value: []byte("old"), Timestamp: now.Add(-48 * time.Hour)}
	require.NoError(t, producer.ProduceSync(within(t), old).FirstErr())
	s.eventually(func(c *assert.CollectT) {
		local, err := s.admin().ListLocalLogStartOffsets(within(t), "orders")
		require.NoError(c, err)
		require.Positive(c, local["orders"][0].Offset)
	})
	// It comes after the old one is tiered, since the records of one segment expire together.
	require.NoError(t, producer.ProduceSync(within(t), &kgo.Record{Topic: "orders", Value: []byte("new"), Timestamp: now}).FirstErr())
	s.run("topic", "move", "orders", "--to", "object")
	require.Equal(t, []string{"0=old", "1=new"}, s.readUntil("orders", kgo.NewOffset().AtStart(), "new"))
	require.Equal(t, []string{"1=new"}, s.readUntil("orders", kgo.NewOffset().AfterMilli(now.UnixMilli()), "new"))
	s.run("topic", "alter", "orders", "--config", "retention.ms=86400000")
	s.eventually(func(c *assert.CollectT) {
		start, err := s.admin().ListStartOffsets(within(t), "orders")
		require.NoError(c, err)
		require.EqualValues(c, 1, start["orders"][0].Offset)
	})
}

func TestAMoveNeedsTheRightToAlterTheTopic(t *testing.T) {
	t.Parallel()
	s, guarded := newSecuredSide(t, "secured")
	s.run("topic", "create", "orders")
	_, err := s.admin().AlterUserSCRAMs(within(t), nil, []kadm.UpsertSCRAM{{User: "app", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "p"}})
	require.NoError(t, err)
	app := connectTo(t, guarded, kgo.SASL(scram.Auth{User: "app", Pass: "p"}.AsSha512Mechanism()))
	call := func(action moveapi.Action) error {
		_, err := moveapi.Call(within(t), app, moveapi.Request{Action: action, Topic: "orders"})
		return err
	}
	require.ErrorContains(t, call(moveapi.Describe), "Describe")
	s.run("acl", "allow", "app", "write", "--topic", "orders")
	require.NoError(t, call(moveapi.Describe))
	require.ErrorContains(t, call(moveapi.Start), "Alter")
	require.ErrorContains(t, call(moveapi.Cancel), "Alter")
	s.run("acl", "allow", "app", "alter", "--topic", "orders")
	require.NoError(t, call(moveapi.Start))
}

func TestAMirrorFillsObjectTopicsWhereTheyAreTheDefault(t *testing.T) {
	t.Parallel()
	machine := nodetest.New(t)
	machine.Config.TopicDefaults = map[string]string{"tidemark.storage": "object"}
	source, target := newMirrorSource(t), newMirrorSide(t, machine)
	source.run("topic", "create", "orders")
	inTxn := source.client(kgo.TransactionalID("app"))
	write(t, source.client(), "orders", 0, "deleted")
	_, err := source.admin().DeleteRecords(within(t), kadm.OffsetsList{{Topic: "orders", At: 1}}.Offsets())
	require.NoError(t, err)
	transact(t, inTxn, "orders", kgo.TryAbort, "aborted")
	transact(t, inTxn, "orders", kgo.TryCommit, "a")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	target.awaitEnd(mirrorapi.Mirroring, 5)
	require.False(t, target.hasFiles("orders"))
	require.ErrorIs(t, target.client().ProduceSync(within(t), &kgo.Record{Topic: "orders"}).FirstErr(), kerr.PolicyViolation)

	target.Stop()
	require.NoError(t, inTxn.BeginTransaction())
	write(t, inTxn, "orders", 0, "open")
	target.Start()
	target.awaitEnd(mirrorapi.Mirroring, 6)
	require.Equal(t, source.batches("orders", 1), target.batches("orders", 1))
	require.Contains(t, target.run("mirror", "promote", "m", "--force").Err, "aborted: 1")
	write(t, target.client(), "orders", 0, "b")
	require.Equal(t, []string{"3=a", "7=b"}, target.readUntil("orders", kgo.NewOffset().At(3).WithEpoch(0), "b"))
}
