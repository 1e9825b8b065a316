package command

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/security"
)

func TestADryRunNamesTheOldTablesAndTheIngestionsThatItWouldAffect(t *testing.T) {
	t.Parallel()
	s := newTableShell(t)
	done(t, `{"id":1}`, "produce", "events", "-s", s.kafka)
	s.run("ingest create i --topic events --table t --wait", "")
	s.run("table rebuild t --buckets 2", "")
	require.Regexp(t, `^would drop t: 1 row.*\nwould drop t__old_\d+: .*\ningestion i would stop\n$`, s.run("table drop t --dry-run", ""))
	require.Contains(t, s.run("table purge t", ""), "the old table t__old_")
	require.Contains(t, done(t, "", "topic", "delete", "events", "--dry-run", "-s", s.kafka), "\ningestion i would stop\n")
}

func TestADryRunIsRefusedToWhoeverMayNotDelete(t *testing.T) {
	t.Parallel()
	free := node.Listener{Listen: "127.0.0.1:0"}
	config := node.Config{DataDir: t.TempDir(), NodeID: 1, Kafka: []node.Listener{free}, Tables: node.TableConfig{Flight: free}}
	config.Security = security.Config{EnforceACLs: "all", AllowUnprotected: true}
	n, err := node.Open(within(t), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	s := tableShell{t, n.Addrs().Kafka.String(), n.Addrs().Flight.String()}
	s.run("write t --create --partition-by p", "p\n1\n")
	done(t, "a\n", "produce", "events", "-s", s.kafka)
	allow := func(resources *kadm.ACLBuilder, operation kadm.ACLOperation) {
		acl := resources.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:ANONYMOUS").Operations(operation)
		_, err := kadm.NewClient(connectTo(t, s.kafka)).CreateACLs(within(t), acl)
		require.NoError(t, err)
	}
	allow(kadm.NewACLs().Topics("*"), kadm.OpRead)
	for _, line := range []string{"table drop t --dry-run", "table drop t --partition p=1 --dry-run", "table purge t"} {
		s.fails(line, "", ExitFailed, "Delete")
	}
	got := tidemark(t, "", "topic", "delete", "events", "--dry-run", "-s", s.kafka)
	require.Equal(t, ExitOK, got.Code, "the cluster has no ACL, which allows everything on it")
	require.Contains(t, got.Err, "you need it on the cluster")

	allow(kadm.NewACLs().Clusters(), kadm.OpIdempotentWrite)
	got = tidemark(t, "", "topic", "delete", "events", "--dry-run", "-s", s.kafka)
	require.Equal(t, ExitFailed, got.Code)
	require.Equal(t, tidemark(t, "", "topic", "delete", "events", "-s", s.kafka).Code, got.Code)
	require.Empty(t, got.Out)
}

func TestAnIngestionIsCheckedAgainstTheFirstRecords(t *testing.T) {
	t.Parallel()
	s := newTableShell(t)
	done(t, `{"id":1,"name":"a","n":2}`, "produce", "events", "-s", s.kafka)
	const create = "ingest create events --primary-key id "
	for _, flag := range []string{"", "--dry-run"} {
		s.fails(create+"--aggregate name=sum "+flag, "", ExitFailed, "the first records do not go with the options")
		s.fails("ingest create events --partition-by day(name) "+flag, "", ExitFailed, "the first records do not go with the options")
		s.fails("ingest create absent "+flag, "", ExitFailed, "does not exist")
	}
	require.Regexp(t, `^would create events, and the table events: id int64.*, n int64`, s.run(create+"--aggregate n=sum --dry-run", ""))
	s.fails("ingest create events --primary-key later --dry-run", "", ExitOK, "warning:")
	require.Contains(t, s.run("ingest create all --topics (ev.*) --table t.$1 --dry-run", ""), "with the topics events")
	require.NotContains(t, s.run("ingest list", "")+s.run("table list", ""), "default.events")
	s.run(create+"--aggregate n=sum --wait", "")
}
