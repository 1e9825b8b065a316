package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

func TestEtcdVotersImplyTheMetaURL(t *testing.T) {
	s := load(t, config.Sources{Flags: map[string][]string{"etcd-voters": {"3=c:2379, 1=a:2379", "2=[::1]:3379"}}}).Server
	require.Equal(t, "etcds://a:2379,[::1]:3379,c:2379/tidemark?compact=true", s.MetaStore.URL)
	require.Equal(t, config.EtcdVoter{NodeID: 1, Address: "a:2379"}, s.EtcdVoters[0])
	require.EqualValues(t, 3, s.DefaultReplicationFactor)

	_, err := config.Load(config.Sources{Flags: map[string][]string{"etcd-voters": {"1=a:1"}, "meta-url": {"etcd://b/prod"}}})
	require.ErrorContains(t, err, "either this or etcd-voters")
}

func TestWrongEtcdVotersAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"a:2379":            "ID=HOST:PORT",
		"1=a":               "ID=HOST:PORT",
		"-1=a:1":            "ID=HOST:PORT",
		"1=:2379":           "ID=HOST:PORT",
		"1=a:65535":         "from 1 to 65534",
		"1=a:1,2=b:1":       "1, 3 or 5",
		"1=a:1,1=b:1,3=c:1": "same id or address",
		"1=a:1,2=a:1,3=c:1": "same id or address",
	} {
		_, err := config.Load(config.Sources{Flags: map[string][]string{"etcd-voters": {text}}})
		require.ErrorContains(t, err, want, text)
	}
}

func TestAPathMayBeRelativeToTheFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "tidemark.yaml")
	require.NoError(t, os.WriteFile(file, []byte("tls-cert: ${config-dir}/cert.pem\ntls-key: key.pem\nbroker.rack: ${config-dir}/a\n"), 0o600))
	s := load(t, config.Sources{Flags: map[string][]string{config.FileKey: {file}}}).Server
	require.Equal(t, filepath.Join(dir, "cert.pem"), s.Security.TLSCert)
	require.Equal(t, "key.pem", s.Security.TLSKey)
	require.Equal(t, "${config-dir}/a", s.Rack)
}
