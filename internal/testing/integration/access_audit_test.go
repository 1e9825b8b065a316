package integration

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security/userlist"
)

type lockedText struct {
	sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(p)
}

func TestAccess_DestructiveActionsAreLoggedWithTheirUser(t *testing.T) {
	m, log := nodetest.New(t), &lockedText{}
	m.Config.Log, m.Config.Groups.OffsetsPartitions = slog.New(slog.NewTextHandler(log, nil)), 1
	s := newAccessRig(t, m)
	s.allow(kadm.OpAll, "secret", "default.secret")
	_, err := s.admin.CreateACLs(s.ctx, kadm.NewACLs().Allow("User:alice").AllowHosts("*").Groups("g").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	client := s.kafka("alice")
	alice, offsets := kadm.NewClient(client), kadm.Offsets{}
	offsets.AddOffset("secret", 0, 1, -1)
	must := func(_ any, err error) { require.NoError(t, err) }
	act := func(action, body string) (string, error) {
		return call(s.as("alice"), s.flight(0), "DoAction", &flight.Action{Type: action, Body: []byte(body)})
	}
	require.NoError(t, client.ProduceSync(s.ctx, &kgo.Record{Topic: "secret"}).FirstErr())
	must(alice.AlterTopicConfigs(s.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("3600000")}}, "secret"))
	must(alice.DeleteRecords(s.ctx, offsets))
	must(alice.CommitOffsets(s.ctx, "g", offsets))
	must(alice.DeleteOffsets(s.ctx, "g", offsets.TopicsSet()))
	must(alice.DeleteGroups(s.ctx, "g"))
	must(alice.DeleteTopics(s.ctx, "secret", "forbidden"))
	require.NoError(t, put(s.as("alice"), s.flight(0)))
	must(act("trim", fmt.Sprintf(`{"bucket":{"table":%d},"offset":1}`, s.table.ID)))
	must(act("alter_table", `{"name":"secret","retention_ms":5000}`))
	must(act("drop_table", `{"name":"secret"}`))

	log.Lock()
	defer log.Unlock()
	for _, want := range []string{
		`"configure topic" name=secret detail="retention.ms=3600000"`, `"delete records" name=secret`, `"set offsets" name=g`,
		`"delete offsets" name=g`, `"delete group" name=g`, `"delete topic" name=secret`,
		`"trim table" name=default.secret`, `"alter table" name=default.secret .*5000`, `"drop table" name=default.secret`,
	} {
		require.Regexp(t, "action="+want+".* user=alice", log.text.String())
	}
	require.NotRegexp(t, "admin action.*forbidden", log.text.String())
}

func TestAccess_TheErrorsThatARebuildDeletesAreLoggedWithTheIngestionsCreator(t *testing.T) {
	m, log := nodetest.New(t), &lockedText{}
	m.Config.Log = slog.New(slog.NewTextHandler(log, nil))
	s := newAccessRig(t, m)
	conn := s.flight(0)
	act := func(action, body string) string {
		answer, err := call(s.as("admin"), conn, "DoAction", &flight.Action{Type: action, Body: []byte(body)})
		require.NoError(t, err)
		return answer
	}
	logged := func() string {
		log.Lock()
		defer log.Unlock()
		return log.text.String()
	}
	require.NoError(t, s.kafka("admin").ProduceSync(s.ctx,
		&kgo.Record{Topic: "secret", Value: []byte(`{"n":1}`)}, &kgo.Record{Topic: "secret", Value: []byte("no JSON")}).FirstErr())
	act("create_ingestion", `{"name":"i","topic":"secret","table":"rows","format":"json"}`)
	require.Eventually(t, func() bool { return strings.Contains(act("describe_ingestion", `{"name":"i"}`), `"errors":1`) }, patience, 10*time.Millisecond)

	act("rebuild_ingestion", `{"name":"i"}`)
	require.Eventually(t, func() bool { return strings.Contains(logged(), `"delete rows"`) }, patience, 10*time.Millisecond)
	require.Regexp(t, `"delete rows" name=default.rows_errors .*user=admin`, logged())
}

func TestAccess_ListsOfUsersMarkSuperUsers(t *testing.T) {
	s := newAccessRig(t, nodetest.New(t))
	users, err := userlist.Fetch(s.ctx, s.kafka("admin"))
	require.NoError(t, err)
	require.Equal(t, []userlist.User{
		{Name: "admin", Mechanisms: []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}, Super: true}, {Name: "alice", Mechanisms: []string{"SCRAM-SHA-256"}},
	}, users)
}
