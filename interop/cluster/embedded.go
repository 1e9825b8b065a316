package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/clusterfiles"
	"github.com/tidemark-io/tidemark/interop/server"
)

// embeddedEtcdFlags returns the flags that make nodes 1 to 3 the voters of an embedded etcd. They share one address, and so one
// certificate.
func embeddedEtcdFlags(dir string) ([]string, error) {
	files, err := clusterfiles.Init(clusterfiles.Options{
		Dir: filepath.Join(dir, "certificates"), Nodes: []string{"127.0.0.1"},
		Certificates: clusterfiles.Certificates{Now: time.Now(), Lifetime: 365 * 24 * time.Hour},
	})
	if err != nil {
		return nil, err
	}
	var voters []string
	for id := 1; id <= 3; id++ {
		addr, err := server.FreeAddrs(2)
		if err != nil {
			return nil, err
		}
		voters = append(voters, fmt.Sprint(id, "=", addr))
	}
	node := filepath.Dir(files.Nodes[0].Settings)
	cert := filepath.Join(node, "etcd.pem")
	return []string{
		"--etcd-voters", strings.Join(voters, ","), "--meta-cacert", filepath.Join(node, "etcd-ca.pem"), "--meta-cert", cert, "--meta-key", cert,
	}, nil
}
