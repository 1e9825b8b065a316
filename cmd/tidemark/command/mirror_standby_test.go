package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/node"
)

func setPassword(t *testing.T, admin *kadm.Client, user, password string) {
	t.Helper()
	altered, err := admin.AlterUserSCRAMs(within(t), nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	require.NoError(t, err)
	require.NoError(t, altered.Error())
}

func deleteUser(t *testing.T, admin *kadm.Client, user string) {
	t.Helper()
	altered, err := admin.AlterUserSCRAMs(within(t), []kadm.DeleteSCRAM{{User: user, Mechanism: kadm.ScramSha512}}, nil)
	require.NoError(t, err)
	require.NoError(t, altered.Error())
}

func connectAs(t *testing.T, address, user, password string) *kgo.Client {
	return connectTo(t, address, manual(), kgo.RequestRetries(0), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
}

func logsIn(t *testing.T, address, user, password string) bool {
	return connectAs(t, address, user, password).Ping(within(t)) == nil
}

func exportingUsers(c *node.Config) { c.ExportUsers = true }

func TestAStandbyTakesOverWithValidationUsersAndQuotas(t *testing.T) {
	t.Parallel()
	source, _ := newSecuredSide(t, "source", exportingUsers)
	target, guarded := newSecuredSide(t, "target")
	there := source.admin()
	source.run("topic", "create", "orders", "--config", "unclean.leader.election.enable=true")
	source.run("topic", "create", "payments", "--config", "tidemark.value.schema.validation=true")
	source.run("acl", "allow", "app", "write", "--topic", "orders")
	source.run("quota", "set", "app", "--produce", "1MiB")
	source.run("quota", "set", "--client-id", "backfill", "--fetch", "5MiB")
	for _, user := range []string{"app", "leaver", "own", "admin"} {
		setPassword(t, there, user, "first")
	}
	setPassword(t, target.admin(), "own", "local")

	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", ".*")
	target.eventually(func(c *assert.CollectT) {
		require.Equal(c, "both sides agree\n", target.try("mirror", "verify", "m").Out)
	})
	warnings := target.run("mirror", "verify", "m").Err
	for _, want := range []string{
		`missing here.*"app", "leaver"`, `--quotas: .*producer_byte_rate of user="app"`, `--acls: .*app`, `"payments".*--schemas-from`,
		`"orders" does not get.*unclean`,
	} {
		require.Regexp(t, want, warnings)
	}
	require.False(t, logsIn(t, guarded, "app", "first"))

	require.Contains(t, target.run("mirror", "alter", "m", "--acls", "--users", "--quotas").Err, "no TLS")
	target.eventually(func(c *assert.CollectT) {
		require.Equal(c, source.run("quota", "list").Out, target.run("quota", "list").Out)
	})
	require.True(t, logsIn(t, guarded, "leaver", "first"))
	target.eventually(func(c *assert.CollectT) { // the partitions start again after an alter
		verified := target.try("mirror", "verify", "m")
		require.Equal(c, "user \"own\" was not created by this mirror and keeps its own password; delete it here to have it copied\n", verified.Out)
		require.Contains(c, verified.Err, `user "admin" administers this cluster`)
	})

	setPassword(t, there, "app", "second")
	deleteUser(t, there, "leaver")
	source.run("quota", "set", "app", "--produce", "2MiB")
	source.run("quota", "delete", "--client-id", "backfill")
	target.run("mirror", "promote", "m", "orders")
	quotas := source.run("quota", "list").Out
	require.Equal(t, quotas, target.run("quota", "list").Out)
	require.False(t, logsIn(t, guarded, "leaver", "first"))

	// Locking the application out of the source does not lock it out here.
	deleteUser(t, there, "app")
	source.run("quota", "set", "app", "--produce", "1")
	require.Contains(t, target.run("mirror", "promote", "m").Err, `user "app" differs from the source's and stays`)
	target.run("mirror", "delete", "m")
	require.Equal(t, quotas, target.run("quota", "list").Out)
	write(t, connectAs(t, guarded, "app", "second"), "orders", 0, "a")
	require.True(t, logsIn(t, guarded, "own", "local"))
	require.True(t, logsIn(t, guarded, "admin", "correct-horse"))
	refused := target.client().ProduceSync(within(t), &kgo.Record{Topic: "payments", Value: []byte("junk")}).FirstErr()
	require.ErrorIs(t, refused, kerr.InvalidRecord)
}

func TestOnlyWhoMaySetPasswordsGetsTheirHashes(t *testing.T) {
	t.Parallel()
	source, from := newSecuredSide(t, "source", exportingUsers)
	target, _ := newSecuredSide(t, "target")
	source.run("topic", "create", "orders")
	setPassword(t, source.admin(), "copier", "p")
	source.run("acl", "allow", "copier", "read,describe-configs", "--topic", "orders")
	allowOnCluster := func(operation kadm.ACLOperation) {
		_, err := source.admin().CreateACLs(within(t),
			kadm.NewACLs().Allow("User:copier").AllowHosts("*").Clusters().Operations(operation).ResourcePatternType(kadm.ACLPatternLiteral))
		require.NoError(t, err)
	}
	allowOnCluster(kadm.OpDescribe)
	properties := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(properties,
		[]byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=copier\nsasl.password=p\n"), 0o600))
	create := []string{"mirror", "create", "m", "--from", from, "--topics", "orders", "--source-config", properties, "--users"}
	target.fails("not authorized to Alter", create...)

	allowOnCluster(kadm.OpAlter)
	target.run(create...)
	copier := connectAs(t, from, "copier", "p")
	first, err := mirrorapi.Call(within(t), copier, &mirrorapi.Request{Action: mirrorapi.ExportUsers})
	require.NoError(t, err)
	again, err := mirrorapi.Call(within(t), copier, &mirrorapi.Request{Action: mirrorapi.ExportUsers, KnownDigest: first.Users.Digest})
	require.NoError(t, err)
	require.Nil(t, again.Users)
	target.run("mirror", "promote", "m")
	require.Contains(t, target.run("user", "list").Out, "copier")
}

func TestWithoutExportUsersNotEvenASuperUserGetsPasswordHashes(t *testing.T) {
	t.Parallel()
	source, secured := newSecuredSide(t, "source")
	setPassword(t, source.admin(), "app", "p")
	_, err := mirrorapi.Call(within(t), connectAs(t, secured, "admin", "correct-horse"), &mirrorapi.Request{Action: mirrorapi.ExportUsers})
	require.ErrorContains(t, err, "--export-users")

	target := newMirrorSide(t, nil)
	target.fails("--export-users", "mirror", "create", "m", "--from", source.Addr(), "--topics", ".*", "--users")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", ".*")
	target.fails("--export-users", "mirror", "alter", "m", "--users")
}

func TestVerifyListsThePasswordsAndQuotasThatKafkaCannotGive(t *testing.T) {
	t.Parallel()
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	require.NoError(t, err)
	t.Cleanup(source.Close)
	there := kadm.NewClient(connectTo(t, source.ListenAddrs()[0]))
	setPassword(t, there, "app", "p")
	_, err = there.AlterClientQuotas(within(t), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("app")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1024}, {Key: "controller_mutation_rate", Value: 5}},
	}})
	require.NoError(t, err)

	target := newMirrorSide(t, nil)
	created := target.run("mirror", "create", "m", "--from", source.ListenAddrs()[0], "--topics", "orders", "--users", "--quotas")
	require.Contains(t, created.Err, "no user is copied")
	target.eventually(func(c *assert.CollectT) { require.Contains(c, target.run("quota", "list").Out, "app") })
	verified := target.try("mirror", "verify", "m")
	require.NotEqual(t, ExitOK, verified.Code)
	require.Contains(t, verified.Out, `user "app" cannot be copied, because the source gives out no passwords`)
	require.Contains(t, verified.Out, `the quota controller_mutation_rate of user="app" is not copied`)

	setPassword(t, target.admin(), "app", "p")
	verified = target.try("mirror", "verify", "m")
	require.NotContains(t, verified.Out, "cannot be copied")
	require.Contains(t, verified.Err, "none was compared")
}
