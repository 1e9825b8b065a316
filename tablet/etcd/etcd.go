// Package etcd lets package tablet keep its metadata in etcd. Import it for its side effect:
//
//	import _ "github.com/tidemark-io/tidemark/tablet/etcd"
package etcd

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

func init() {
	driver.OpenEtcd = func(ctx context.Context, e driver.Etcd, newCluster string) (meta.Backend, error) {
		config, err := etcd.ParseURL(e.URL, etcd.Credentials{CACert: e.CACert, Cert: e.Cert, Key: e.Key, User: e.User})
		if err != nil {
			return nil, err
		}
		config.NewClusterID = newCluster
		return etcd.Open(ctx, config)
	}
}
