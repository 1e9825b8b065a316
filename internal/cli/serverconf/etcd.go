package serverconf

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// IsVoter reports whether the node runs a member of the embedded etcd.
func IsVoter(s config.Server) bool {
	return slices.ContainsFunc(s.EtcdVoters, func(v config.EtcdVoter) bool { return v.NodeID == s.NodeID })
}

// EtcdDir returns the directory of a voter's member.
func EtcdDir(s config.Server) string {
	return cmp.Or(s.EtcdDir, filepath.Join(s.DataDir, datadir.EtcdDir))
}

// Quorum returns a client of the voters. It reads the certificates.
func Quorum(s config.Server) (*quorum.Client, error) {
	c, err := metastore.EtcdConfig(s.MetaStore)
	if err != nil {
		return nil, err
	}
	client := &quorum.Client{TLS: c.TLS}
	for _, v := range s.EtcdVoters {
		client.Voters = append(client.Voters, quorum.Voter{Node: v.NodeID, Address: v.Address})
	}
	return client, nil
}

// maxElectionTimeout is etcd's own limit.
const maxElectionTimeout = 50 * time.Second

// CheckEtcd refuses settings of the embedded etcd that are incomplete or would have no effect.
func CheckEtcd(s config.Server) error {
	embedded := len(s.EtcdVoters) > 0
	switch {
	case !embedded && s.EtcdDir != "":
		return errors.New("etcd-dir needs etcd-voters")
	case !embedded && s.EtcdElectionTimeout != 0 && s.EtcdElectionTimeout != config.DefaultEtcdElectionTimeout:
		return errors.New("etcd-election-timeout needs etcd-voters")
	case embedded && s.EtcdElectionTimeout > min(s.Cluster.SessionTimeout, maxElectionTimeout):
		return errors.New("etcd-election-timeout is at most broker.session.timeout.ms, and at most 50s")
	case embedded && (s.MetaStore.CACert == "" || s.MetaStore.Cert == "" || s.MetaStore.Key == ""):
		return errors.New("etcd-voters needs meta-cacert, meta-cert and meta-key; 'tidemark cluster init' writes them")
	case embedded && s.MetaStore.User != "":
		return errors.New("meta-user is for an outside etcd; the embedded one knows nodes by their certificates")
	case s.EtcdDir != "" && filepath.Clean(s.EtcdDir) == filepath.Clean(s.DataDir):
		return errors.New("etcd-dir is data-dir; expected a directory of its own")
	}
	return nil
}
