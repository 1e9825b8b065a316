package etcdmember

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// whileOpen calls work, unless the member is stopping, and keeps its database open until work returns. A member stops by itself
// when it is removed, and etcd panics on a read of its closed database. The stop cancels work's context. Calls must not be nested.
func (m *member) whileOpen(ctx context.Context, work func(context.Context)) {
	server := m.etcd.Server
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	server.GoAttach(func() {
		defer close(done)
		work(ctx)
	})
	select {
	case <-done:
	case <-server.StoppingNotify():
		cancel()
		<-server.StopNotify() // work has returned by then, if it was called
	}
}

// guardLocalReads applies whileOpen to clients' serializable reads. They skip Raft, so a stopped member would not refuse them.
func (m *member) guardLocalReads(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (response any, err error) {
	if read, isRange := request.(*pb.RangeRequest); !isRange || !read.Serializable {
		return handle(ctx, request)
	}
	err = rpctypes.ErrGRPCStopped
	m.whileOpen(ctx, func(context.Context) { response, err = handle(ctx, request) })
	return response, err
}
