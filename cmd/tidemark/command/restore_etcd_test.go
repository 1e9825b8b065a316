package command

import (
	"crypto/sha256"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// modelEtcd is an outside etcd with one member, which keeps its address.
type modelEtcd struct {
	t            *testing.T
	client, peer url.URL
	server       *embed.Etcd
}

func startModelEtcd(t *testing.T) *modelEtcd {
	e := &modelEtcd{t: t, client: url.URL{Scheme: "http", Host: unusedAddress(t)}, peer: url.URL{Scheme: "http", Host: unusedAddress(t)}}
	e.start(t.TempDir())
	return e
}

func (e *modelEtcd) start(dir string) {
	config := embed.NewConfig()
	config.Dir, config.UnsafeNoFsync = dir, true
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{e.client}, []url.URL{e.client}
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{e.peer}, []url.URL{e.peer}
	config.InitialCluster = config.InitialClusterFromName(config.Name)
	server, err := embed.StartEtcd(config)
	require.NoError(e.t, err)
	e.server = server
	e.t.Cleanup(func() {
		if e.server == server {
			server.Close()
		}
	})
	<-server.Server.ReadyNotify()
}

// snapshot returns what `etcdctl snapshot save` would write.
func (e *modelEtcd) snapshot() []byte {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{e.client.Host}, Logger: zap.NewNop()})
	require.NoError(e.t, err)
	defer func() { _ = client.Close() }() // it only reads
	stream, err := client.Snapshot(within(e.t))
	require.NoError(e.t, err)
	snapshot, err := io.ReadAll(stream)
	require.NoError(e.t, errors.Join(err, stream.Close()))
	return snapshot
}

// replace starts a new etcd, which is empty if snapshot is nil. As after `etcdutl snapshot restore`, it has the keys, revisions and
// leases of the snapshot, but not its members or its position in Raft's log.
func (e *modelEtcd) replace(snapshot []byte) {
	e.server.Close()
	dir := e.t.TempDir()
	if snapshot != nil {
		file := filepath.Join(dir, "member", "snap", "db")
		require.NoError(e.t, os.MkdirAll(filepath.Dir(file), 0o700))
		require.NoError(e.t, os.WriteFile(file, snapshot[:len(snapshot)-sha256.Size], 0o600))
		db, err := bbolt.Open(file, 0o600, nil)
		require.NoError(e.t, err)
		err = db.Update(func(tx *bbolt.Tx) error {
			position := tx.Bucket([]byte("meta"))
			return errors.Join(tx.DeleteBucket([]byte("members")), position.Delete([]byte("consistent_index")), position.Delete([]byte("term")))
		})
		require.NoError(e.t, errors.Join(err, db.Close()))
	}
	e.start(dir)
}
