package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// longHistory is more revisions than regular compaction leaves, and less than fit in etcd's default quota.
const longHistory = 1_000_000

// Compacts reports whether etcd has compacted its history within the last million revisions. etcd does not tell its settings, so
// one that is younger than its retention looks like one that never compacts. Nothing is written, and the log need not exist.
func Compacts(ctx context.Context, c Config) (bool, error) {
	b, err := dial(ctx, c)
	if err != nil {
		return false, err
	}
	defer b.end()
	defer func() { _ = b.client.Close() }()                   // nothing was written over it
	under, cancel := b.limit(clientv3.WithRequireLeader(ctx)) // a member without a leader refuses, and the client asks another
	defer cancel()
	now, err := b.client.Get(under, b.keys.head())
	if err != nil {
		return false, b.readFailed(ctx, err)
	}
	_, err = b.client.Get(under, b.keys.head(), clientv3.WithRev(max(now.Header.Revision-longHistory, 1)))
	if errors.Is(err, rpctypes.ErrCompacted) {
		return true, nil
	}
	return false, b.readFailed(ctx, err)
}
