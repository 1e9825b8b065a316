package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// keepAlive renews a lease over one long-lived stream. The client authenticates for every new stream, which costs etcd a bcrypt
// hash, and its own KeepAlive does not tell when a renewal was requested. It is for one goroutine.
type keepAlive struct {
	client *clientv3.Client
	route  func() context.Context
	lease  clientv3.LeaseID

	stream pb.Lease_LeaseKeepAliveClient // nil if none is open
	close  context.CancelFunc
}

// renew renews the lease once, within the timeout. The stream ends with life, or with its route.
func (k *keepAlive) renew(life context.Context, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	if k.stream != nil && k.exchange(life, timeout/2) == nil {
		return nil
	}
	return k.exchange(life, time.Until(deadline)) // the old stream's token may have expired, or its member gone
}

func (k *keepAlive) exchange(life context.Context, timeout time.Duration) (err error) {
	if k.stream == nil {
		life, k.close = context.WithCancel(life)
		stop := context.AfterFunc(k.route(), k.close)
		context.AfterFunc(life, func() { stop() })
	}
	defer time.AfterFunc(timeout, k.close).Stop()
	defer func() {
		if err != nil { // a late answer must not pass for that of the next request
			k.close()
			k.stream = nil
		}
	}()
	if k.stream == nil {
		if k.stream, err = pb.NewLeaseClient(k.client.ActiveConnection()).LeaseKeepAlive(life, grpc.WaitForReady(true)); err != nil {
			return err
		}
	}
	if err := k.stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(k.lease)}); err != nil {
		return err
	}
	renewed, err := k.stream.Recv()
	if err == nil && renewed.TTL <= 0 {
		return rpctypes.ErrLeaseNotFound
	}
	return err
}
