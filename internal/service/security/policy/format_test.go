package policy

import (
	"crypto/ed25519"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

var update = flag.Bool("update", false, "rewrite the golden file")

func TestKeysAndValuesMatchTheGoldenFile(t *testing.T) {
	var b batch
	credential := auth.Credential{User: "a", Mechanism: auth.SHA256, Iterations: 4096, Salt: []byte("salt")}
	b.add(auth.Change{
		CreateACLs:     []auth.ACL{auth.ACL(aclRecord{auth.TopicResource, "t<ü>", auth.Prefixed, "User:a", "*", auth.Read, auth.Allow})},
		SetCredentials: []auth.Credential{credential.WithSaltedPassword([]byte("salted"))},
		SuperUsers:     []string{"a"},
		Quotas:         []quota.Change{{Entity: quota.Entity{User: quota.Name{Value: "a"}, ClientID: quota.Name{Default: true}}, Limit: 1024}},
	})
	b.put(nodeRecord{7, []ed25519.PublicKey{make([]byte, ed25519.PublicKeySize)}})
	require.NoError(t, b.err)
	var got []byte
	for _, c := range b.commands {
		got = fmt.Appendf(got, "%s %s\n", c.(meta.PutKv).Key, c.(meta.PutKv).Value)
	}
	if *update {
		require.NoError(t, os.WriteFile("testdata/v1.golden", got, 0o644))
	}
	want, err := os.ReadFile("testdata/v1.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), string(got))
}

func TestUnreadableRecordsAreRefused(t *testing.T) {
	for value, want := range map[string]string{
		`{"version":2,"data":[]}`: "format version 2", `{"version":1,"data":{"type":99}}`: "invalid resource type", `{`: "corrupt", `{}`: "corrupt",
	} {
		_, err := decode[aclRecord]([]byte(value))
		require.ErrorContains(t, err, want)
	}
}
