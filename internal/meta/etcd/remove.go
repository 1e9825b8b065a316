package etcd

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Remove deletes a log in one step, if its newest entry has the index head. Otherwise somebody is using it, and the error
// matches [meta.ErrConflict].
func Remove(ctx context.Context, c Config, head uint64) error {
	b, err := dialOnce(ctx, c)
	if err != nil {
		return err
	}
	defer func() { _ = b.client.Close() }()
	defer b.end()
	under, cancel := b.limit(ctx)
	defer cancel()
	deletes := []clientv3.Op{
		clientv3.OpDelete(b.keys.format()), clientv3.OpDelete(b.keys.cluster()), clientv3.OpDelete(b.keys.head()),
		clientv3.OpDelete(b.keys.entry(0), clientv3.WithRange(b.keys.entry(head+1))),
		clientv3.OpDelete(b.keys.snapshots(), clientv3.WithPrefix()),
	}
	done, err := b.client.Txn(under).If(clientv3.Compare(clientv3.Value(b.keys.head()), "=", encodeIndex(head))).Then(deletes...).Commit()
	if err != nil {
		return b.writeFailed(ctx, err)
	}
	if !done.Succeeded {
		return fmt.Errorf("%w: %s has changed since it was read", meta.ErrConflict, b)
	}
	return nil
}
