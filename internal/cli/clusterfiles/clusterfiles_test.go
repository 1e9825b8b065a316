package clusterfiles

import (
	"crypto/x509"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/magiconair/properties"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

func options(t *testing.T, nodes ...string) Options {
	return Options{Dir: filepath.Join(t.TempDir(), "prod"), Nodes: nodes, Now: time.Now(), Lifetime: time.Hour}
}

func initialize(t *testing.T, nodes ...string) Options {
	o := options(t, nodes...)
	_, err := Init(o)
	require.NoError(t, err)
	return o
}

func settingsOf(t *testing.T, o Options, name string) config.Server {
	_, s, err := readNode(filepath.Join(o.Dir, name, settingsFile))
	require.NoError(t, err)
	return s
}

func voterIDs(s config.Server) (ids []int32) {
	for _, v := range s.EtcdVoters {
		ids = append(ids, v.NodeID)
	}
	return ids
}

func verify(t *testing.T, certFile, caFile, host string, at time.Time) error {
	pair, err := certs.LoadKeyPair(certFile, certFile)
	require.NoError(t, err)
	roots, err := certs.LoadCAs(caFile)
	require.NoError(t, err)
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: certs.Pool(roots), DNSName: host, CurrentTime: at})
	return err
}

func edit(t *testing.T, file, old, replacement string) {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Contains(t, string(text), old)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600))
}

func TestInitWritesSecuredNodesAndPrivateFiles(t *testing.T) {
	o := options(t, "A.example", "10.0.0.2", "fd00::3", "d.example:7000")
	o.Store = "s3://bucket?region=eu: #1"
	result, err := Init(o)
	require.NoError(t, err)
	require.Equal(t, "a.example:9123,10.0.0.2:9123,[fd00::3]:9123,d.example:7001", result.Flight)
	ca := filepath.Join(o.Dir, caFile)
	profile := properties.MustLoadFile(filepath.Join(o.Dir, profileFile), properties.UTF8)
	require.Equal(t, "a.example:9092,10.0.0.2:9092,[fd00::3]:9092,d.example:7000", profile.MustGet("bootstrap.servers"))
	_, err = certs.ParseCertificates([]byte(profile.MustGet("ssl.truststore.certificates")))
	require.NoError(t, err)

	for name, host := range map[string]string{"a.example": "a.example", "10.0.0.2": "10.0.0.2", "fd00__3": "fd00::3", "d.example-7000": "d.example"} {
		s := settingsOf(t, o, name)
		require.Equal(t, []int32{1, 2, 3}, voterIDs(s))
		require.Equal(t, o.Store, s.Store)
		require.NotEmpty(t, s.MirrorSecret)
		require.Equal(t, settingsOf(t, o, "a.example").MirrorSecret, s.MirrorSecret)
		require.Equal(t, DefaultDataDir, s.DataDir)
		for _, listener := range []string{s.Kafka[0].Listen, s.Tables.Flight.Listen, s.HTTP} {
			require.Contains(t, listener, "SASL_SSL://0.0.0.0:")
		}
		require.Contains(t, profile.MustGet("sasl.jaas.config"), strings.TrimPrefix(s.Security.BootstrapUser, "admin:"))
		require.NoError(t, verify(t, s.Security.TLSCert, ca, host, o.Now))
		require.NoError(t, verify(t, s.MetaStore.Cert, s.MetaStore.CACert, host, o.Now))
		require.Error(t, verify(t, s.Security.TLSCert, s.MetaStore.CACert, host, o.Now), "etcd trusts only its own authority")
	}
	require.NoError(t, filepath.WalkDir(o.Dir, func(name string, entry fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := entry.Info()
		require.NoError(t, err)
		require.Equal(t, name == ca, info.Mode().Perm()&0o077 != 0, name)
		return nil
	}))
	_, err = Init(o)
	require.ErrorContains(t, err, "is not empty")
}

func TestWrongInputWritesNothing(t *testing.T) {
	for want, change := range map[string]func(*Options){
		"not a name or address":   func(o *Options) { o.Nodes[1] = "../b" },
		`"0.0.0.0" is not`:        func(o *Options) { o.Nodes[1] = "0.0.0.0" },
		"a twice":                 func(o *Options) { o.Nodes[1] = "a:9092" },
		"would use the same port": func(o *Options) { o.Nodes = []string{"a:7000", "a:7004"} },
		"from 1 to 65531":         func(o *Options) { o.Nodes[1] = "b:65532" },
		"only one is a loopback":  func(o *Options) { o.Nodes[1] = "localhost" },
		"the cluster's files":     func(o *Options) { o.Nodes[1] = authorityDir },
		"not 2":                   func(o *Options) { o.Voters = 2 },
		"need as many nodes":      func(o *Options) { o.Voters = 5 },
		"expected a URL":          func(o *Options) { o.Store = "bucket" },
		"needs a bucket":          func(o *Options) { o.Store = "file:///objects" },
		"needs --store":           func(o *Options) { o.SharedStore = true },
		"the authority expires":   func(o *Options) { o.Lifetime = 2 * authorityLifetime },
		"a.pem":                   func(o *Options) { o.Own = t.TempDir() },
	} {
		o := options(t, "a", "b", "c")
		change(&o)
		_, err := Init(o)
		require.ErrorContains(t, err, want)
		require.NoDirExists(t, o.Dir)
	}
}

func TestAddedNodesFollowTheFirstAndBecomeVoters(t *testing.T) {
	o := initialize(t, "a")
	first := filepath.Join(o.Dir, "a", settingsFile)
	edit(t, first, "data-dir: /var/lib/tidemark", "data-dir: /data\n# our default\nnum.partitions: 6\nbroker.rack: east")
	o.Nodes = []string{"b", "c", "d"}
	result, err := Add(o)
	require.NoError(t, err)
	require.True(t, result.VotersChanged)
	a, d := settingsOf(t, o, "a"), settingsOf(t, o, "d")
	require.Equal(t, []int32{1, 2, 3}, voterIDs(a))
	require.Equal(t, a.EtcdVoters, d.EtcdVoters)
	require.Equal(t, []any{int32(4), int32(6), "/data", "", "east"}, []any{d.NodeID, d.NumPartitions, d.DataDir, d.Rack, a.Rack})
	require.NoError(t, verify(t, d.MetaStore.Cert, a.MetaStore.CACert, "d", o.Now))
	edit(t, first, "# our default", "")

	o.Nodes = []string{"e"}
	result, err = Add(o)
	require.NoError(t, err)
	require.False(t, result.VotersChanged)

	require.NoError(t, os.RemoveAll(filepath.Join(o.Dir, "b")))
	o.Nodes = []string{"f"}
	_, err = Add(o)
	require.NoError(t, err)
	require.Equal(t, []int32{1, 3, 4}, voterIDs(settingsOf(t, o, "f")), "a deleted voter is replaced")

	o.Nodes, o.Voters = nil, 5
	_, err = Add(o)
	require.NoError(t, err)
	require.Equal(t, []int32{1, 3, 4, 5, 6}, voterIDs(settingsOf(t, o, "c")))
	o.Voters = 3
	_, err = Add(o)
	require.ErrorContains(t, err, "to have fewer")
}

func TestNodesOfOneMachineHaveTheirOwnDataDirectories(t *testing.T) {
	o := initialize(t, "127.0.0.1:7000")
	o.Nodes = []string{"127.0.0.1:7005"}
	_, err := Add(o)
	require.NoError(t, err)
	s := settingsOf(t, o, "127.0.0.1-7005")
	require.Equal(t, DefaultDataDir+"/127.0.0.1-7005", s.DataDir)
	require.Equal(t, "127.0.0.1", s.ListenHost)
}

func TestEachNodeCanHaveItsOwnPortForPostgreSQLClients(t *testing.T) {
	o := options(t, "a", "a:7000")
	o.Postgres = true
	_, err := Init(o)
	require.NoError(t, err)
	require.Equal(t, "SASL_SSL://0.0.0.0:9432", settingsOf(t, o, "a").Tables.PostgresListen)
	require.Equal(t, "SASL_SSL://0.0.0.0:7005", settingsOf(t, o, "a-7000").Tables.PostgresListen)

	o.Postgres = false
	o.Nodes = []string{"a:7005"}
	_, err = Add(o)
	require.ErrorContains(t, err, "would use the same port")
	o.Nodes = []string{"a:7006"}
	_, err = Add(o)
	require.NoError(t, err)
	require.NotContains(t, settingsOf(t, o, "a-7006").Tables.PostgresListen, "0.0.0.0", "the first node has that port")
}

func TestRenewalKeepsTheAuthoritiesAndFollowsTheSettings(t *testing.T) {
	o := initialize(t, "a", "b", "c")
	ca := filepath.Join(t.TempDir(), caFile)
	require.NoError(t, os.Rename(filepath.Join(o.Dir, caFile), ca))
	edit(t, filepath.Join(o.Dir, "b", settingsFile), "flight-advertise: b:", "flight-advertise: flight.example:")
	edit(t, filepath.Join(o.Dir, profileFile), `password="`, `password="changed`)
	b := settingsOf(t, o, "b")
	later := o.Now.Add(48 * time.Hour)
	require.Error(t, verify(t, b.MetaStore.Cert, b.MetaStore.CACert, "b", later))

	_, err := Renew(o.Dir, Certificates{Now: later, Lifetime: time.Hour})
	require.NoError(t, err)
	require.NoError(t, verify(t, b.MetaStore.Cert, b.MetaStore.CACert, "b", later))
	require.NoError(t, verify(t, b.Security.TLSCert, ca, "flight.example", later))
	profile := properties.MustLoadFile(filepath.Join(o.Dir, profileFile), properties.UTF8)
	require.Contains(t, profile.MustGet("sasl.jaas.config"), `password="changed`)
}

func TestOwnCertificatesAreCheckedAndServeOnlyTheListeners(t *testing.T) {
	o := options(t, "a")
	o.Own = t.TempDir()
	company, _, err := newAuthority("Company", o.Now)
	require.NoError(t, err)
	provide := func(file, host string) {
		pair, err := company.issue([]string{host}, o.Now, o.Now.Add(time.Hour), x509.ExtKeyUsageServerAuth)
		require.NoError(t, err)
		keyAt := strings.Index(string(pair), "-----BEGIN PRIVATE")
		require.NoError(t, os.WriteFile(filepath.Join(o.Own, file+".pem"), pair[:keyAt], 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(o.Own, file+"-key.pem"), pair[keyAt:], 0o600))
	}
	provide("a", "a")
	_, err = Init(o)
	require.ErrorContains(t, err, "put its authority into")
	ca := filepath.Join(o.Own, caFile)
	require.NoError(t, os.WriteFile(ca, encodeCertificates(company.cert), 0o600))
	_, err = Init(o)
	require.NoError(t, err)
	a := settingsOf(t, o, "a")
	require.NoError(t, verify(t, a.Security.TLSCert, ca, "a", o.Now))
	require.Error(t, verify(t, a.Security.TLSCert, a.MetaStore.CACert, "a", o.Now))

	o.Nodes = []string{"b"}
	provide("b", "other")
	_, err = Add(o)
	require.ErrorContains(t, err, "not b")
	provide("b", "b")
	without := o
	without.Own = ""
	_, err = Add(without)
	require.ErrorContains(t, err, "--certs")
	_, err = Add(o)
	require.NoError(t, err)

	result, err := Renew(o.Dir, without.Certificates)
	require.NoError(t, err)
	require.True(t, result.ListenersKept)
	require.NoError(t, verify(t, a.Security.TLSCert, ca, "a", o.Now))
}
