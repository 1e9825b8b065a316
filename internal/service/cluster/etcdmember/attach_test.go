package etcdmember

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestAMemberThatStopsByItselfIsNotReadAfterItsDatabaseHasClosed(t *testing.T) {
	err := Host(t.Context(), newVoters(t, 1)[0].options(), func(ctx context.Context, e *Etcd) error {
		require.NoError(t, e.Await(ctx, func(string) {}))
		m := e.member
		_, err := m.etcd.Server.Put(ctx, &pb.PutRequest{Key: []byte("key")})
		require.NoError(t, err)
		read := func(context.Context, any) (any, error) { return m.localRange(t.Context(), "key") }

		m.whileOpen(ctx, func(ctx context.Context) {
			go m.etcd.Server.HardStop()
			<-ctx.Done()
			_, err := read(ctx, nil)
			assert.NoError(t, err)
		})
		<-ctx.Done()
		_, err = m.guardLocalReads(t.Context(), &pb.RangeRequest{Serializable: true}, nil, read)
		require.ErrorIs(t, err, rpctypes.ErrGRPCStopped)
		return nil
	})
	require.ErrorContains(t, err, "member has stopped")
}
