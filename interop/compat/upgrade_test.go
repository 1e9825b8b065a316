package compat

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

// storeURL is the folder "store" in a process's working directory. Lakes keep their URL, and this one holds wherever a recording
// is extracted.
const storeURL = "file:///proc/self/cwd/store"

// withoutExpiry has the flags of every server here, since a recording is opened years after it was written.
var withoutExpiry = []string{"--topic-default", "retention.ms=-1", "--topic-default", "delete.retention.ms=3153600000000", "--offsets.retention.minutes=52560000"}

const (
	oneOffsetsPartition = "--offsets.topic.num.partitions=1"
	noRebalanceDelay    = "--group.initial.rebalance.delay.ms=0"
)

// variant says how a release is run.
type variant struct{ killed, etcd bool }

var (
	stopped         = variant{}
	killed          = variant{killed: true}
	stoppedWithEtcd = variant{etcd: true}
	killedWithEtcd  = variant{killed: true, etcd: true}
)

// scenario describes a test in which a release writes data, and the current version opens it.
type scenario struct {
	// name is the name of the recording.
	name string
	// first and last are the releases that it applies to. An empty last means all later ones.
	first, last string
	// variants run for each release that is built. The first one is recorded, so it has no etcd.
	variants []variant
}

// upgrade is one run of a [scenario]. Either the release runs, or its recording stands in for it.
type upgrade struct {
	variant
	t        *testing.T
	released version
	// client is the release if that runs, and otherwise the current version.
	client version
	// dir is what a recording holds, and the working directory of servers.
	dir string
	// recordAs is empty unless dir is to be recorded.
	recordAs string
}

// run runs a test in parallel for each release: with its recording, and in each variant if the release is built.
func (s scenario) run(t *testing.T, test func(t *testing.T, u *upgrade)) {
	t.Parallel()
	end := len(releases)
	if s.last != "" {
		end = indexOf(s.last) + 1
	}
	for _, released := range releases[indexOf(s.first):end] {
		if !isRecording {
			t.Run(released.name+"/recorded", func(t *testing.T) {
				t.Parallel()
				u := &upgrade{variant: s.variants[0], t: t, released: released, client: current, dir: t.TempDir()}
				extract(t, released.recording(t, s.name+".tar"), u.dir)
				test(t, u)
			})
		}
		for i, v := range s.variants {
			if !released.isBuilt() || (isRecording && i > 0) {
				break
			}
			t.Run(fmt.Sprintf("%s/%+v", released.name, v), func(t *testing.T) {
				t.Parallel()
				u := newUpgrade(t, released, v)
				if isRecording {
					u.recordAs = s.name + ".tar"
				}
				test(t, u)
			})
		}
	}
}

// newUpgrade returns an upgrade from a release that runs.
func newUpgrade(t *testing.T, released version, v variant) *upgrade {
	return &upgrade{variant: v, t: t, released: released, client: released, dir: t.TempDir()}
}

func (u *upgrade) releaseRuns() bool { return u.client != current }

// inRelease runs the part of a test that needs the release, and leaves its servers stopped. A recording has the result already.
func (u *upgrade) inRelease(part func()) {
	if !u.releaseRuns() {
		return
	}
	part()
	if u.recordAs != "" {
		u.released.record(u.t, u.recordAs, archive(u.t, u.dir))
		u.t.Skip("recorded; make compat checks it")
	}
}

// note keeps a text with the data, such as what the release has answered.
func (u *upgrade) note(name, text string) {
	require.NoError(u.t, os.WriteFile(u.path(name+".txt"), []byte(text), 0o600))
}

func (u *upgrade) noted(name string) string {
	text, err := os.ReadFile(u.path(name + ".txt"))
	require.NoError(u.t, err)
	return string(text)
}

// sourceAddr returns the loopback address of a source. A recorded mirror or capture keeps its source's address, so that has a host of its own.
func (u *upgrade) sourceAddr(port int) string {
	if u.releaseRuns() {
		u.note("source", fmt.Sprintf("127.%d.%d.1:%d", 1+rand.IntN(254), rand.IntN(256), port))
	}
	return u.noted("source")
}

func (u *upgrade) path(name string) string { return filepath.Join(u.dir, name) }

// options returns those of a server with the data directory "data".
func (u *upgrade) options(args ...string) server.TidemarkOptions {
	if u.etcd {
		etcd, err := etcdserver.Start(u.t.TempDir())
		require.NoError(u.t, err)
		u.t.Cleanup(etcd.Close)
		args = append(args, "--meta-url", "etcd://"+etcd.Addr()+"/compat")
	}
	return server.TidemarkOptions{Dir: u.path("data"), WorkDir: u.dir, Args: slices.Concat(withoutExpiry, args)}
}

// newServer prepares a server with the store [storeURL]. It keeps its addresses through the upgrade.
func (u *upgrade) newServer(args ...string) *server.Server {
	s, err := server.NewTidemark(u.options(slices.Concat(args, u.storeFlags())...))
	require.NoError(u.t, err)
	return s
}

// storeFlags creates the folder of [storeURL], and returns the flags of a server that uses it.
func (u *upgrade) storeFlags() []string {
	require.NoError(u.t, os.MkdirAll(u.path("store"), 0o700))
	return []string{"--store", storeURL}
}

// stop kills or stops a server, as the variant says.
func (u *upgrade) stop(s *server.Server) {
	u.t.Helper()
	if u.killed {
		require.NoError(u.t, s.Kill())
	} else {
		require.NoError(u.t, s.Stop(deadline(u.t)))
	}
}

// stopAndCheck stops a server that has logged no error, and checks its store against its metadata.
func (u *upgrade) stopAndCheck(s *server.Server) {
	u.t.Helper()
	require.NoError(u.t, s.Stop(deadline(u.t)))
	require.NotContains(u.t, s.Output(), "ERROR")
	current.run(u.t, current.binary, "check", "--deep", "--store", "file://"+u.path("store"), "--data-dir", s.DataDir())
}

// recoverCopy copies the store of a stopped server, and recovers from the copy alone. It returns the new server and its store.
func (u *upgrade) recoverCopy(args ...string) (*server.Server, string) {
	store, data := u.t.TempDir(), filepath.Join(u.t.TempDir(), "data")
	require.NoError(u.t, os.CopyFS(store, os.DirFS(u.path("store"))))
	current.run(u.t, current.binary, "recover", "--store", "file://"+store, "--data-dir", data, "--execute")
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: data, Args: slices.Concat(withoutExpiry, args, []string{"--store", "file://" + store})})
	require.NoError(u.t, err)
	return s, store
}

// start runs a server that is not running with the version's binary.
func (v version) start(t *testing.T, s *server.Server) {
	t.Helper()
	s.UseBinary(v.binary)
	require.NoError(t, s.Start(deadline(t)))
	t.Cleanup(func() { _ = s.Kill() })
}

// script runs commands of a version against a server without logins. They have source as $source.
func (v version) script(t *testing.T, s *server.Server, source, commands string) string {
	t.Helper()
	const prelude = `set -euo pipefail
tidemark() { "$binary" "$@"; }
await() { until grep -q "$1" <<<"$("${@:2}")"; do sleep 0.2; done; }
`
	if v.name == "0.1.0" { // it does not read the address from the environment
		commands = `tidemark() { "$binary" "$@" --server "$TIDEMARK_SERVER"; }` + "\n" + commands
	}
	var stderr bytes.Buffer
	c := exec.CommandContext(deadline(t), "bash", "-xc", prelude+commands)
	c.Dir = t.TempDir()
	c.Env = append(clientEnvironment(s), "binary="+v.binary, "source="+source)
	c.Stderr = &stderr
	out, err := c.Output()
	require.NoError(t, err, "%s\n%s\n%s", out, stderr.Bytes()[max(0, stderr.Len()-1500):], s.Output())
	return string(out)
}

func clientEnvironment(s *server.Server) []string {
	return append(os.Environ(), "TZ=UTC", "TIDEMARK_SERVER="+s.Addr(), "TIDEMARK_FLIGHT="+s.FlightAddr(),
		"TIDEMARK_REGISTRY=http://"+s.HTTPAddr()+"/registry")
}

// openLake brings a table's lake up to date, and reads it from the store's directory as an engine does.
func openLake(t *testing.T, s *server.Server, store, table string) *laketest.Table {
	objects, err := dir.Open(vfs.OS(), store)
	require.NoError(t, err)
	t.Cleanup(func() { _ = objects.Close() })
	status, err := dial(t, s).SyncTable(deadline(t), table)
	require.NoError(t, err)
	key := strings.TrimPrefix(status.MetadataLocation, storeURL+"/")
	return laketest.Open(t, objects, strings.TrimPrefix(key, "file://"+store+"/"))
}
