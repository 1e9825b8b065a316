package clients

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/tidemark-io/tidemark/interop/harness"
)

func registryURL() string { return "http://" + harness.Server.HTTPAddr() + "/registry" }

func TestConfluentSerialisersOfAllFormatsUseTheRegistry(t *testing.T) {
	t.Parallel()
	_, stderr, err := harness.Bounded(t, harness.Install.Python("kafka/confluent_registry.py", harness.Server.Addr(), registryURL()), 3*time.Minute)
	require.NoError(t, err, "%s", stderr)
}

func TestFranzGoManagesTheRegistry(t *testing.T) {
	ctx := harness.Limited(t, time.Minute)
	client, err := sr.NewClient(sr.URLs(registryURL()))
	require.NoError(t, err)
	requireCode := func(want *sr.Error, err error) {
		t.Helper()
		var refusal *sr.ResponseError
		require.ErrorAs(t, err, &refusal)
		require.Equal(t, want, refusal.SchemaError())
	}
	types, err := client.SupportedTypes(ctx)
	require.NoError(t, err)
	require.Len(t, types, 3)

	const subject = "franz/money.proto"
	money := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Money { int64 cents = 1; }`}
	first, err := client.CreateSchema(ctx, subject, money)
	require.NoError(t, err)
	require.Equal(t, money, first.Schema)
	order, err := client.CreateSchema(ctx, "franz-value", sr.Schema{
		Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; import "money.proto"; message Order { Money total = 1; }`,
		References:     []sr.SchemaReference{{Name: "money.proto", Subject: subject, Version: 1}},
		SchemaMetadata: &sr.SchemaMetadata{Properties: map[string]string{"owner": "shop"}},
	})
	require.NoError(t, err)
	require.Equal(t, "shop", order.SchemaMetadata.Properties["owner"])
	referrers, err := client.SchemaReferences(ctx, subject, 1)
	require.NoError(t, err)
	require.Equal(t, []sr.SubjectSchema{order}, referrers)
	text, err := client.SchemaTextByID(ctx, first.ID)
	require.NoError(t, err)
	require.Equal(t, money.Schema, text)
	found, err := client.LookupSchema(ctx, subject, money)
	require.NoError(t, err)
	require.Equal(t, first, found)
	all, err := client.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix("franz")))
	require.NoError(t, err)
	require.Equal(t, []sr.SubjectSchema{order, first}, all)

	changed := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Money { string cents = 1; }`}
	verdict, err := client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, changed)
	require.NoError(t, err)
	require.False(t, verdict.Is)
	require.Contains(t, verdict.Messages[0], "Money.cents")
	_, err = client.CreateSchema(ctx, subject, changed)
	requireCode(sr.ErrIncompatibleSchema, err)
	require.NoError(t, client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0].Err)
	require.Equal(t, sr.CompatNone, client.Compatibility(ctx, subject)[0].Level)
	_, err = client.CreateSchema(ctx, subject, changed)
	require.NoError(t, err)
	require.NoError(t, client.ResetCompatibility(ctx, subject)[0].Err)

	requireCode(sr.ErrReferenceExists, client.DeleteSchema(ctx, subject, 1, sr.SoftDelete))
	requireCode(sr.ErrSchemaVersionNotSoftDeleted, client.DeleteSchema(ctx, subject, 2, sr.HardDelete))
	require.NoError(t, client.DeleteSchema(ctx, subject, 2, sr.SoftDelete))
	require.NoError(t, client.DeleteSchema(ctx, subject, 2, sr.HardDelete))

	require.NoError(t, client.SetMode(ctx, sr.ModeImport, "franz-imported")[0].Err)
	imported, err := client.CreateSchemaWithIDAndVersion(ctx, "franz-imported", sr.Schema{Schema: `"double"`}, 100_000, 7)
	require.NoError(t, err)
	require.Equal(t, []int{100_000, 7}, []int{imported.ID, imported.Version})
	_, err = client.RegisterSchema(ctx, "franz-imported", sr.Schema{Schema: `"float"`}, first.ID, 8)
	requireCode(sr.ErrOperationNotPermitted, err)
	require.NoError(t, client.ResetMode(ctx, "franz-imported")[0].Err)
}
