package tableservice

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// with returns the context of a user who has only some rights on the table.
func (r *rig) with(operations ...auth.Operation) context.Context {
	table, user := auth.Topic("default.t"), auth.User("u")
	var acls []auth.ACL
	for _, operation := range operations {
		acls = append(acls, auth.ACL{
			Type: table.Type, Name: table.Name, Pattern: auth.Literal, Principal: user, Host: auth.Wildcard, Operation: operation, Permission: auth.Allow,
		})
	}
	index := auth.NewIndex(acls)
	return auth.NewContext(r.ctx, &auth.Session{Principal: user, Authorizer: &auth.Authorizer{
		ACLs:    func() *auth.Index { return index },
		IsSuper: func(string) bool { return false },
		Denied:  func(*auth.Session, *auth.DeniedError) {},
	}})
}

func TestAWriterAddsColumnsOnlyAfterSomeoneWhoMayAlterAllowsIt(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		wider := arrowtest.Schema("day int64, n int64, more bool")
		add := func(ctx context.Context) error {
			_, err := r.AddColumns(ctx, protocol.AddColumns{Named: tableT, Schema: protocol.Schema{Schema: wider}})
			return err
		}
		allow := func(ctx context.Context) error {
			_, err := r.AlterTable(ctx, protocol.AlterTable{Named: tableT, Alteration: protocol.Alteration{AddColumns: new(true)}})
			return err
		}
		require.Equal(t, Invalid, KindOf(add(r.with(auth.Write))))
		for _, alone := range []auth.Operation{auth.Write, auth.Alter, auth.AlterConfigs} {
			require.Equal(t, Denied, KindOf(allow(r.with(alone))), alone)
		}
		require.NoError(t, allow(r.with(auth.Alter, auth.AlterConfigs)))

		reader := r.with(auth.Read)
		require.Equal(t, Denied, KindOf(add(reader)))
		_, err := r.OpenWriter(reader, protocol.Put{Op: protocol.OpAppendTable, Path: []string{"t"}}, wider, WriterOptions{})
		require.Equal(t, Denied, KindOf(err))
		table, err := r.DescribeTable(reader, tableT)
		require.NoError(t, err)
		require.Len(t, table.Schemas, 1)

		require.NoError(t, add(r.with(auth.Write)))
		table, err = r.DescribeTable(reader, tableT)
		require.NoError(t, err)
		require.True(t, table.Schema().HasField("more"))
		_, err = r.AlterTable(r.with(auth.Write), protocol.AlterTable{Named: tableT, Alteration: protocol.Alteration{Drop: []string{"more"}}})
		require.Equal(t, Denied, KindOf(err))
	})
}

func TestATypedTopicHasTheRightsOfItsTopic(t *testing.T) {
	for table, resource := range map[string]string{"kafka.a.b@typed": "a.b", "kafka.a@1-2": "a", "kafka.a": "a", "t@typed": "default.t@typed"} {
		require.Equal(t, resource, resourceName(table))
	}
}
