package clusterfiles

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachStepOfReplacingAnAuthorityWorksWithTheFilesOfTheStepBefore(t *testing.T) {
	for listeners, files := range map[bool]struct{ cert, ca string }{
		false: {"a.example/" + etcdCertFile, "a.example/" + etcdCAFile},
		true:  {"a.example/" + listenerCertFile, caFile},
	} {
		o := initialize(t, "a.example")
		snapshot := func() string {
			dir := t.TempDir()
			require.NoError(t, os.CopyFS(dir, os.DirFS(o.Dir)))
			return dir
		}
		accepts := func(verifier, holder string) error {
			return verify(t, filepath.Join(holder, files.cert), filepath.Join(verifier, files.ca), "a.example", o.Now)
		}
		replace := func(step RotationStep) error {
			_, err := ReplaceAuthority(o.Dir, listeners, step, o.Certificates)
			return err
		}
		first := snapshot()
		require.ErrorContains(t, replace(IssueNew), `the next step is "trust"`)
		for _, step := range []RotationStep{TrustNew, TrustNew, IssueNew, IssueNew, RetireOld} {
			before := snapshot()
			require.NoError(t, replace(step))
			require.NoError(t, accepts(before, o.Dir), step)
			require.NoError(t, accepts(o.Dir, before), step)
			if step == TrustNew {
				require.ErrorContains(t, replace(RetireOld), `the next step is "issue"`)
			}
		}
		_, err := Renew(o.Dir, o.Certificates)
		require.NoError(t, err)
		require.Error(t, accepts(o.Dir, first), "the old authority is retired")
	}
}

func TestThreeNodesNeedTwoReplicasInSync(t *testing.T) {
	three := initialize(t, "a", "b", "c")
	require.Equal(t, map[string]string{"min.insync.replicas": "2"}, settingsOf(t, three, "c").TopicDefaults)
	require.Empty(t, settingsOf(t, initialize(t, "a", "b"), "a").TopicDefaults)
}
