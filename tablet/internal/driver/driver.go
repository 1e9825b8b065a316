// Package driver connects package tablet to the clients that a program has chosen to link.
package driver

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Etcd is [tablet.Etcd].
type Etcd struct{ URL, CACert, Cert, Key, User string }

// These are nil unless the packages tablet/s3 and tablet/etcd have set them, which they do before main runs.
var (
	OpenCloud func(ctx context.Context, url string, partBytes int) (objstore.Store, error)
	// OpenEtcd gives a log that it creates the id newCluster.
	OpenEtcd func(ctx context.Context, e Etcd, newCluster string) (meta.Backend, error)
)
