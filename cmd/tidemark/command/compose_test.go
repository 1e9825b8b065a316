package command

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

func TestComposeNodesVoteWithCertificatesThatASecondStartKeeps(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Command     string
			Environment map[string]string
			Volumes     []string
		}
	}
	require.NoError(t, yaml.Unmarshal(repositoryFile(t, "deploy/compose.yaml"), &file))
	volume := t.TempDir()
	issuer := file.Services["certificates"]
	require.Equal(t, []string{"certificates:/data"}, issuer.Volumes)
	issue := strings.Fields(strings.ReplaceAll(issuer.Command, "/data/", volume+"/"))
	for _, want := range []string{"Certificates issued now", "already has these nodes"} {
		got := tidemark(t, "", issue...)
		require.Equal(t, ExitOK, got.Code, got.Err)
		require.Contains(t, got.Out, want)
	}
	require.Contains(t, tidemark(t, "", append(issue, "--nodes", "node4")...).Err, "is not empty")

	for _, id := range []string{"1", "2", "3"} {
		node := file.Services["node"+id]
		require.Contains(t, node.Volumes, "certificates:/certs:ro")
		require.Contains(t, node.Environment["TIDEMARK_ETCD_VOTERS"], id+"=node"+id+":2379")
		args := strings.Fields(strings.ReplaceAll(node.Command, "/certs/", volume+"/"))
		flags := map[string]string{}
		for i := 1; i+1 < len(args); i += 2 {
			flags[args[i]] = args[i+1]
		}
		require.FileExists(t, flags["--meta-cacert"])
		pair, err := tls.LoadX509KeyPair(flags["--meta-cert"], flags["--meta-key"])
		require.NoError(t, err)
		require.NoError(t, pair.Leaf.VerifyHostname("node"+id))
	}
}
