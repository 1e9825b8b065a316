package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

// buildUnfenced builds a server whose leaders shrink their in-sync sets without the metadata log's consent. The change is a
// build overlay, so that no released binary has such a switch.
func buildUnfenced(t *testing.T) string {
	const proposal = "\treturn next\n"
	return buildChanged(t, "internal/engine/partition/isr/isr.go", proposal, "\tif len(next) < len(t.inSync) { t.inSync = next[:1] }\n"+proposal)
}

// buildChanged builds a server in which one piece of a source file is replaced.
func buildChanged(t *testing.T, file, piece, replacement string) string {
	original, dir := filepath.Join(install.Root(), file), t.TempDir()
	source, err := os.ReadFile(original)
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(source), piece))
	changed, overlay, binary := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "tidemark")
	require.NoError(t, os.WriteFile(changed, []byte(strings.Replace(string(source), piece, replacement, 1)), 0o600))
	mapping, err := json.Marshal(map[string]any{"Replace": map[string]string{original: changed}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, mapping, 0o600))
	out, err := exec.Command("go", "build", "-C", install.Root(), "-overlay", overlay, "-ldflags=-s -w", "-o", binary, "./cmd/tidemark").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return binary
}

func TestLedgerFailsWhenFencingIsSwitchedOff(t *testing.T) {
	f := prepare(t, Options{Binary: buildUnfenced(t), Proxied: true, Args: []string{
		"--broker.session.timeout.ms=15s", "--replica.lag.time.max.ms=5s", "--auto.leader.rebalance.enable=false",
	}}).startAll()
	f.cli("", "topic", "create", "t", "--config", "min.insync.replicas=1") // so that a leader acknowledges alone
	book := ledger.New("t")
	load, err := ledger.StartLoad(book, ledger.LoadOptions{Client: f.options(), Buffered: 1, Writers: []ledger.Writer{{}}})
	f.must(err)
	defer load.Close()
	f.must(book.WaitAcks(f.ctx, 1))
	n := f.leader("t")
	n.Etcd.Cut("")
	for _, other := range f.Nodes {
		other.Listener.Cut(fmt.Sprint("tidemark-node-", n.ID))
	}
	n.Listener.Cut("tidemark-node-")
	f.must(book.WaitAcks(f.ctx, book.Acks()+50))
	f.must(load.Stop(f.ctx))
	f.must(n.Kill()) // or its successor could still copy the records between the end of the cut and its takeover
	f.awaitFailover(n)
	f.heal()
	f.must(n.Launch())
	f.must(f.AwaitHealthy(f.ctx))
	report, err := book.Verify(f.ctx, f.options()...)
	f.must(err)
	require.NotEmpty(t, report.Violations)
}
