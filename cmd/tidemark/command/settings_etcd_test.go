package command

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestSettingsOfEtcdThatWouldDoNothingAreRefused(t *testing.T) {
	voter := config.Server{
		NodeID: 1, DataDir: "data", EtcdVoters: []config.EtcdVoter{{NodeID: 1, Address: "h:1"}},
		MetaStore: metastore.MetaStore{CACert: "ca", Cert: "cert", Key: "key"},
	}
	require.NoError(t, serverconf.CheckEtcd(voter))
	require.True(t, serverconf.IsVoter(voter))
	require.Equal(t, filepath.Join("data", "tidemark-etcd"), serverconf.EtcdDir(voter))
	voter.EtcdDir = "fast"
	require.Equal(t, "fast", serverconf.EtcdDir(voter))

	for want, change := range map[string]func(*config.Server){
		"etcd-dir needs etcd-voters": func(s *config.Server) { s.EtcdVoters = nil },
		"needs meta-cacert":          func(s *config.Server) { s.MetaStore.CACert = "" },
		"for an outside etcd":        func(s *config.Server) { s.MetaStore.User = "root:secret" },
		"at most broker.session":     func(s *config.Server) { s.EtcdElectionTimeout = 5 * time.Second },
		"a directory of its own":     func(s *config.Server) { s.EtcdDir = "data/" },
	} {
		s := voter
		change(&s)
		require.ErrorContains(t, serverconf.CheckEtcd(s), want)
	}
}
