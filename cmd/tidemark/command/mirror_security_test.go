package command

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

// newSecuredSide starts a node with a second listener, which needs a login, and returns the address of that.
func newSecuredSide(t *testing.T, id string, changes ...func(*node.Config)) (side mirrorSide, secured string) {
	m := nodetest.New(t)
	m.Meta = metatest.NewMemory(id)
	m.Config.Kafka = []node.Listener{{Listen: "SASL_PLAINTEXT://" + nodetest.FreePort()}}
	m.Config.Security.BootstrapUser = "admin:correct-horse"
	for _, change := range changes {
		change(&m.Config)
	}
	side = newMirrorSide(t, m)
	return side, m.Node().Addrs().KafkaListeners[1].Addr.String()
}

func TestMirrorKeepsItsLoginSecretAndFollowsACLs(t *testing.T) {
	t.Parallel()
	source, from := newSecuredSide(t, "source")
	target, guarded := newSecuredSide(t, "target")
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a")
	grant := kadm.NewACLs().Allow("User:app").AllowHosts("*").Topics("orders").Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := source.admin().CreateACLs(within(t), grant)
	require.NoError(t, err)
	properties := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(properties,
		[]byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=admin\nsasl.password=correct-horse\n"), 0o600))

	target.fails("--source-config", "mirror", "create", "m", "--from", from, "--topics", "orders")
	target.run("mirror", "create", "m", "--from", from, "--topics", "orders", "--source-config", properties, "--acls")
	target.awaitEnd(mirrorapi.Mirroring, 1)
	target.eventually(func(c *assert.CollectT) { require.Contains(c, target.run("acl", "list").Out, "app") })
	require.NotContains(t, target.run("mirror", "describe", "m", "-o", "json").Out, "horse")
	target.fails("not sent to a new address", "mirror", "resume", "m", "--from", source.Addr())

	// A user who may describe the cluster sees the mirror and cannot change it.
	_, err = target.admin().AlterUserSCRAMs(within(t), nil, []kadm.UpsertSCRAM{{User: "viewer", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "p"}})
	require.NoError(t, err)
	viewer := connectTo(t, guarded, kgo.SASL(scram.Auth{User: "viewer", Pass: "p"}.AsSha512Mechanism()))
	_, err = mirrorapi.Call(within(t), viewer, &mirrorapi.Request{Action: mirrorapi.Describe})
	require.ErrorContains(t, err, "Describe")
	_, err = target.admin().CreateACLs(within(t),
		kadm.NewACLs().Allow("User:viewer").AllowHosts("*").Clusters().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	_, err = mirrorapi.Call(within(t), viewer, &mirrorapi.Request{Action: mirrorapi.Describe})
	require.NoError(t, err)
	for _, action := range []mirrorapi.Action{mirrorapi.Create, mirrorapi.Pause, mirrorapi.Promote, mirrorapi.Delete, mirrorapi.NodeSeal} {
		_, err = mirrorapi.Call(within(t), viewer, &mirrorapi.Request{Action: action, Name: "m"})
		require.ErrorContains(t, err, "Alter", action)
	}

	// The metadata alone, as after a recovery, does not open the login.
	target.Stop()
	require.NoError(t, target.FS.Remove(nodetest.DataDir+"/mirror.key"))
	target.Start()
	target.await(func(c *assert.CollectT, m mirrorapi.Mirror) {
		require.Equal(c, mirrorapi.Failing, m.State)
		require.Len(c, m.Problems, 1)
		require.Contains(c, m.Problems[0], "another key")
	})
	_, err = source.admin().DeleteACLs(within(t), grant)
	require.NoError(t, err)
	target.run("mirror", "resume", "m", "--source-config", properties)
	target.run("mirror", "promote", "m")
	acls := target.run("acl", "list").Out
	require.NotContains(t, acls, "app")
	require.Contains(t, acls, "viewer")
}

func TestMirrorTellsWhatItsUserMayNotSeeInTheSource(t *testing.T) {
	t.Parallel()
	source, from := newSecuredSide(t, "source")
	target, _ := newSecuredSide(t, "target")
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a")
	source.commit("g", "orders", 1)
	source.run("acl", "allow", "copier", "read,describe-configs", "--topic", "orders")
	properties := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(properties,
		[]byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=copier\nsasl.password=p\n"), 0o600))
	create := []string{"mirror", "create", "m", "--from", from, "--topics", "orders", "--source-config", properties}

	target.fails("refuses the login", create...)
	_, err := source.admin().AlterUserSCRAMs(within(t), nil, []kadm.UpsertSCRAM{{User: "copier", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "p"}})
	require.NoError(t, err)
	target.run(create...)
	target.awaitEnd(mirrorapi.Mirroring, 1)

	source.run("acl", "delete", "copier", "read", "--topic", "orders", "--execute")
	target.fails("check the rights", "mirror", "promote", "m")
	source.run("acl", "allow", "copier", "read", "--topic", "orders")
	require.Contains(t, target.run("mirror", "promote", "m").Err, "lacks Describe")
}

func TestMirrorCopiesSchemasWithTheirIDs(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	from := "http://" + source.HTTPAddr() + "/registry"
	theirs, ours := registryclient.New(from, client), registryclient.New("http://"+target.HTTPAddr()+"/registry", client)
	register := func(subject, text string) schema.Version {
		v, err := theirs.Register(within(t), subject, schema.Definition{Format: schema.Avro, Text: text}, false)
		require.NoError(t, err)
		return v
	}
	register("retired", `"long"`)
	require.NoError(t, theirs.Delete(within(t), "retired", 0, false))
	target.fails("the registry of --schemas-from", "mirror", "create", "m", "--from", source.Addr(), "--topics", "orders", "--schemas-from", from+"/wrong")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders", "--schemas-from", from)
	target.fails("the registry of --schemas-from", "mirror", "alter", "m", "--schemas-from", from+"/wrong")
	late := register("orders-value", `"string"`)
	target.run("mirror", "promote", "m")

	got, err := ours.Version(within(t), "orders-value", 1)
	require.NoError(t, err)
	require.Equal(t, late.ID, got.ID)
	for deleted, want := range map[bool][]string{false: {"orders-value"}, true: {"orders-value", "retired"}} {
		subjects, err := ours.Subjects(within(t), deleted)
		require.NoError(t, err)
		require.ElementsMatch(t, want, subjects)
	}
}
