package etcdmember

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/clusterfiles"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// ownCertificates gives each voter the files that `cluster init` writes for it, and returns their directory.
func ownCertificates(t *testing.T, voters []*voter) string {
	dir := t.TempDir()
	files, err := clusterfiles.Init(clusterfiles.Options{
		Dir: dir, Nodes: []string{"127.0.0.1:10", "127.0.0.1:20", "127.0.0.1:30"}, Certificates: lastingCertificates(),
	})
	require.NoError(t, err)
	for i, v := range voters {
		own := filepath.Dir(files.Nodes[i].Settings)
		v.o.CACert = filepath.Join(own, "etcd-ca.pem")
		v.o.Cert = filepath.Join(own, "etcd.pem")
		v.o.Key = v.o.Cert
		v.o.Quorum = v.client()
	}
	return dir
}

func lastingCertificates() clusterfiles.Certificates {
	return clusterfiles.Certificates{Now: time.Now(), Lifetime: 1000 * time.Hour}
}

// client trusts the authorities that the voter's files have now.
func (v *voter) client() *quorum.Client {
	config, err := etcd.ParseURL("etcds://127.0.0.1/test", etcd.Credentials{CACert: v.o.CACert, Cert: v.o.Cert, Key: v.o.Key})
	require.NoError(v.t, err)
	return &quorum.Client{Voters: v.o.Quorum.Voters, TLS: config.TLS}
}

// isRefused reports whether both ports of all other voters refuse the voter's certificate.
func (v *voter) isRefused() bool {
	if _, err := v.o.Quorum.ReadAnyCopy(v.t.Context(), "/"); err == nil {
		return false
	}
	m, _ := newMember(v.o)
	for _, p := range m.probeOthers(v.t.Context()) {
		if p.err == nil {
			return false
		}
	}
	return true
}

func TestARemovedNodeIsRefusedUntilItHasANewCertificate(t *testing.T) {
	v := newVoters(t, 3)
	dir := ownCertificates(t, v)
	start(v...)
	require.Eventually(t, func() bool {
		registered, _ := v[0].o.Quorum.ReadAnyCopy(t.Context(), "/tidemark-voters/certificates/3/") // it is asked again
		return len(registered) == 1
	}, timeout, 10*time.Millisecond)
	stop(v[2])
	require.Eventually(t, func() bool {
		_, err := v[0].o.Quorum.Remove(t.Context(), 3)
		return err == nil
	}, timeout, 10*time.Millisecond)
	require.Eventually(t, v[2].isRefused, timeout, 100*time.Millisecond)
	v[1].put("kept")

	_, err := clusterfiles.Renew(dir, lastingCertificates())
	require.NoError(t, err)
	start(v[2])
	requireWhole(v, "kept")
}
