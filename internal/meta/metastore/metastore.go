package metastore

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

// MetaStore locates a metadata log in etcd: a URL such as etcd://HOST:PORT,HOST:PORT/NAME, or etcds:// for TLS. The other
// fields correspond to etcdctl's flags. The zero value means a file in the data directory.
type MetaStore struct {
	URL    string
	CACert string // file of the authorities that sign etcd's certificate
	Cert   string // file of the client certificate
	Key    string // file of its key
	User   string // NAME or NAME:PASSWORD
}

// TwoMetadataLogsError says that a metadata log in etcd is configured, but the data directory has one of its own.
type TwoMetadataLogsError struct{ File, URL string }

func (e *TwoMetadataLogsError) Error() string {
	return fmt.Sprintf("the metadata log is to be %s, but the data directory has one of its own, %s: move it over with "+
		"'tidemark backup' and 'tidemark restore', and the file elsewhere", e.URL, e.File)
}

// Check reports what is wrong with the URL or the files.
func Check(s MetaStore) error {
	if s.URL == "" {
		return nil
	}
	_, err := EtcdConfig(s)
	return err
}

// EtcdConfig parses the URL and reads the credentials.
func EtcdConfig(s MetaStore) (etcd.Config, error) {
	return etcd.ParseURL(s.URL, etcd.Credentials{CACert: s.CACert, Cert: s.Cert, Key: s.Key, User: s.User})
}

// HistoryIsCompacted asks etcd whether its history is compacted, by itself or because the URL tells the nodes to.
func HistoryIsCompacted(ctx context.Context, s MetaStore) (bool, error) {
	c, err := EtcdConfig(s)
	if err != nil {
		return false, err
	}
	compacts, err := etcd.Compacts(ctx, c)
	return compacts || c.CompactHistory, err
}

// openTime is how long a starting node waits for etcd.
const openTime = 30 * time.Second

// OpenCluster opens the log in etcd, which must have the wanted cluster id if one is given. A missing log is created,
// unless it must exist. ttl is that of liveness keys; 0 is the default.
func OpenCluster(ctx context.Context, s MetaStore, wanted string, mustExist bool, ttl time.Duration) (meta.Backend, error) {
	c, err := EtcdConfig(s)
	if err != nil {
		return nil, err
	}
	c.TTL = ttl
	c.ClusterID, c.NewClusterID, c.MustExist = wanted, logdir.NewUUID().String(), mustExist
	ctx, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	return etcd.Open(ctx, c)
}

// File is the embedded metadata log in the data directory.
const File = "metadata.db"
