package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
)

// site is a cluster that `tidemark cluster init` wrote, run as its administrator would. Nodes are named by their ids.
type site struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	addrs   []string
	running map[int]*server.Server
}

func newSite(t *testing.T, nodes int) *site {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx, dir: t.TempDir(), running: map[int]*server.Server{}}
	for range nodes {
		addr, err := server.FreeAddrs(6)
		require.NoError(t, err)
		s.addrs = append(s.addrs, addr)
	}
	t.Cleanup(func() {
		for id, process := range s.running {
			_ = process.Kill()
			if out := process.Output(); t.Failed() {
				t.Logf("node %d:\n%s", id, out[max(0, len(out)-5000):])
			}
		}
	})
	return s
}

func (s *site) files() string { return filepath.Join(s.dir, "prod") }

func (s *site) store() string { return "file://" + filepath.Join(s.dir, "objects") }

func (s *site) name(id int) string { return strings.Replace(s.addrs[id-1], ":", "-", 1) }

func (s *site) config(id int) string { return filepath.Join(s.files(), s.name(id), "tidemark.yaml") }

func (s *site) dataDir(id int) string { return filepath.Join(s.dir, "data", s.name(id)) }

func (s *site) init(nodes int) {
	require.NoError(s.t, os.MkdirAll(filepath.Join(s.dir, "objects"), 0o700))
	s.cli("", "cluster", "init", "--nodes", strings.Join(s.addrs[:nodes], ","), "--out", s.files(),
		"--data-dir", filepath.Join(s.dir, "data"), "--store", s.store(), "--store.shared")
}

// try runs a command as the administrator, once there is one.
func (s *site) try(stdin string, args ...string) (string, error) {
	command := exec.CommandContext(s.ctx, program, args...)
	if profile := filepath.Join(s.files(), "admin.properties"); fileExists(profile) {
		command.Env = append(os.Environ(), "TIDEMARK_CLIENT_CONFIG="+profile)
	}
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	return string(out), err
}

func fileExists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func (s *site) cli(stdin string, args ...string) string {
	s.t.Helper()
	out, err := s.try(stdin, args...)
	require.NoError(s.t, err, out)
	return out
}

func (s *site) refused(want string, args ...string) {
	s.t.Helper()
	out, err := s.try("", args...)
	require.Error(s.t, err, out)
	require.Regexp(s.t, want, out)
}

func (s *site) launch(id int, args ...string) {
	s.running[id] = server.NewCommand(program, args...)
	require.NoError(s.t, s.running[id].Launch())
}

var quickStart = []string{"--offsets.topic.num.partitions=3", "--transaction.state.log.num.partitions=3", "--wal.batch_interval=20ms"}

// start runs a command with the settings of each node, and waits until all are ready.
func (s *site) start(command []string, ids ...int) {
	s.t.Helper()
	for _, id := range ids {
		s.launch(id, slices.Concat(command, []string{"--config", s.config(id)})...)
	}
	s.awaitReady(ids...)
}

func (s *site) serve(ids ...int) { s.start(append([]string{"serve"}, quickStart...), ids...) }

func (s *site) runEtcd(ids ...int) { s.start([]string{"etcd", "run"}, ids...) }

func (s *site) awaitReady(ids ...int) {
	s.t.Helper()
	ready := regexp.MustCompile(`(?m)^ready$`)
	for _, id := range ids {
		s.await(func() (string, bool) {
			out := s.running[id].Output()
			return out, ready.MatchString(out)
		})
	}
}

// await fails if a process ends meanwhile.
func (s *site) await(poll func() (state string, done bool)) {
	s.t.Helper()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		state, done := poll()
		if done {
			return
		}
		require.NoError(s.t, s.ctx.Err(), state)
		for _, process := range s.running {
			require.NoError(s.t, process.Alive())
		}
	}
}

func (s *site) awaitStatus(pattern string) {
	s.t.Helper()
	wanted := regexp.MustCompile("(?sm)" + pattern)
	s.await(func() (string, bool) {
		out, _ := s.try("", "cluster") // it is run again
		return out, wanted.MatchString(out)
	})
}

// trust verifies the nodes as a client does.
func (s *site) trust() *tls.Config {
	authority, err := os.ReadFile(filepath.Join(s.files(), "ca.pem"))
	require.NoError(s.t, err)
	trusted := x509.NewCertPool()
	require.True(s.t, trusted.AppendCertsFromPEM(authority))
	return &tls.Config{RootCAs: trusted}
}

// awaitPage waits for an answer of a node's HTTP listener. Only metrics are asked for with a login: probes have none.
func (s *site) awaitPage(id int, path string, status int, pattern string) {
	s.t.Helper()
	loaded, err := config.Load(config.Sources{Flags: map[string][]string{config.FileKey: {s.config(id)}}})
	require.NoError(s.t, err)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: s.trust()}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	url := "https://"
	if path == "/metrics" {
		url += loaded.Server.Security.BootstrapUser + "@"
	}
	url += strings.TrimPrefix(loaded.Server.HTTP, "SASL_SSL://") + path
	wanted := regexp.MustCompile("(?sm)" + pattern)
	s.await(func() (string, bool) {
		response, err := client.Get(url)
		if err != nil {
			return err.Error(), false
		}
		defer func() { _ = response.Body.Close() }()
		text, _ := io.ReadAll(response.Body) // it is asked again
		return string(text), response.StatusCode == status && wanted.Match(text)
	})
}

func (s *site) stop(ids ...int) {
	s.t.Helper()
	for _, id := range ids {
		require.NoError(s.t, s.running[id].Stop(s.ctx))
		delete(s.running, id)
	}
}

// kill also stands for the stop of a last voter, which waits 20 s for a quorum.
func (s *site) kill(id int) {
	require.NoError(s.t, s.running[id].Kill())
	delete(s.running, id)
}

func (s *site) destroy(ids ...int) {
	for _, id := range ids {
		s.kill(id)
		require.NoError(s.t, os.RemoveAll(s.dataDir(id)))
	}
}

// follow runs a block of commands of etcd.md for a node.
func (s *site) follow(heading string, block, id int, env ...string) {
	s.t.Helper()
	blocks, err := docsteps.Blocks(filepath.Join(install.Root(), "docs", "running-it", "etcd.md"), heading)
	require.NoError(s.t, err)
	env = append(env, "CONFIG="+s.config(id), "DATA_DIR="+s.dataDir(id), "BACKUP="+filepath.Join(s.t.TempDir(), "tidemark.meta"))
	_, err = docsteps.Run(s.ctx, blocks[block], program, env...)
	require.NoError(s.t, err)
}

func (s *site) requireRecords(topic, want string) {
	s.t.Helper()
	require.Equal(s.t, want, s.cli("", "consume", topic, "--until-end"))
}

const wholeCluster = `^healthy$.*^etcd: 3 voters, 1 may fail$`

func TestAnInitializedClusterIsSecuredAndGuardsItsQuorum(t *testing.T) {
	s := newSite(t, 4)
	s.init(4)
	s.serve(4, 3, 2, 1)
	s.awaitStatus(wholeCluster)
	require.NoDirExists(t, filepath.Join(s.dataDir(4), "tidemark-etcd"), "a fourth node only joins")
	require.NotContains(t, s.running[1].Output(), "not a partition's")

	s.cli("", "topic", "create", "orders", "--partitions=1")
	s.cli("a\n", "produce", "orders")
	s.cli("a-long-password\n", "user", "create", "ann")
	s.refused("(?i)not allowed|authoriz", "topic", "create", "mine", "--user", "ann:a-long-password")
	s.refused("(?i)password", "topic", "list", "--user", "admin:wrong")

	s.cli("", "cluster", "renew", s.files())
	s.refused("running", "cluster", "remove", "3")
	s.stop(3)
	s.awaitStatus(`^etcd: 3 voters, none may fail$`)
	s.awaitStatus(`^3 [^\n]*\b(stopped|fenced)\b`) // the controller notes the stop later if its write went to the voter that stopped
	s.refused("would lose its quorum", "cluster", "drain", "2")
	s.refused("would lose its quorum", "cluster", "remove", "2")
	s.cli("", "cluster", "remove", "3")
	s.awaitStatus(`^etcd: 2 voters, none may fail$`)

	// The fourth node takes the vote.
	require.NoError(t, os.RemoveAll(filepath.Dir(s.config(3))))
	s.cli("", "cluster", "add", s.files(), "--voters", "3")
	s.stop(4)
	s.serve(4)
	s.awaitStatus(wholeCluster)
	s.requireRecords("orders", "a\n")
}

func TestALostQuorumIsRecoveredFromTheSurvivorAndThenFromTheBucket(t *testing.T) {
	s := newSite(t, 3)
	s.init(3)
	s.serve(1, 2, 3)
	s.cli("", "topic", "create", "disk", "--partitions=1")
	s.cli("", "topic", "create", "objects", "--partitions=1", "--config", "tidemark.storage=object")
	s.cli("a\n", "produce", "disk")
	s.cli("a\n", "produce", "objects")
	s.awaitStatus(wholeCluster)
	s.awaitPage(3, "/metrics", http.StatusOK, `^tidemark_etcd_voters 3$.*^tidemark_etcd_voters_answering 3$.*^tidemark_etcd_voters_may_fail 1$`)

	s.destroy(1, 2)
	s.launch(1, "serve", "--config", s.config(1))
	s.awaitPage(1, "/readyz", http.StatusServiceUnavailable, "waiting for etcd: this node has no data, and the cluster has no quorum")
	s.awaitPage(1, "/healthz", http.StatusOK, `"healthy":true`)
	s.awaitPage(3, "/metrics", http.StatusOK, `^tidemark_etcd_voters 3$.*^tidemark_etcd_voters_answering 1$.*^tidemark_etcd_voters_may_fail -2$`)
	s.stop(1)
	s.kill(3)
	s.follow("### One voter has kept its disk", 0, 3)
	s.serve(3, 1, 2)
	s.awaitStatus(wholeCluster)
	s.requireRecords("disk", "a\n")
	s.cli("b\n", "produce", "objects")

	s.destroy(1, 2, 3)
	s.runEtcd(1, 2, 3)
	s.follow("### No voter has kept its disk", 1, 1)
	s.stop(1, 2, 3)
	s.serve(1, 2, 3)
	s.awaitStatus(wholeCluster)
	s.requireRecords("objects", "a\nb\n")
}

func TestOneNodeGrowsToThreeAndMovesToAnOutsideEtcdAndBack(t *testing.T) {
	s := newSite(t, 3)
	require.NoError(t, os.MkdirAll(filepath.Join(s.dir, "objects"), 0o700))
	s.launch(1, "serve", "--data-dir", s.dataDir(1), "--store", s.store(), "--kafka-listen", s.addrs[0], "--flight-listen=off", "--http-listen=off")
	s.awaitReady(1)
	s.cli("", "topic", "create", "disk", "--partitions=1", "--server", s.addrs[0])
	s.cli("", "topic", "create", "objects", "--partitions=1", "--config", "tidemark.storage=object", "--server", s.addrs[0])
	s.cli("a\n", "produce", "disk", "--server", s.addrs[0])
	s.cli("a\n", "produce", "objects", "--server", s.addrs[0])
	s.stop(1)

	s.init(1)
	s.runEtcd(1)
	s.follow("### From a single node", 0, 1)
	s.stop(1)
	s.cli("", "cluster", "add", s.files(), "--nodes", strings.Join(s.addrs[1:], ","))
	s.serve(1)
	s.serve(2, 3)
	s.cli("", "cluster", "rebalance", "--replicas", "3")
	s.awaitStatus(wholeCluster)
	s.cli("b\n", "produce", "disk")

	outside, err := etcdserver.Start(filepath.Join(s.dir, "outside"))
	require.NoError(t, err)
	t.Cleanup(outside.Close)
	embedded := regexp.MustCompile(`(?m)^(etcd-voters|meta-cacert|meta-cert|meta-key):.*\n`)
	outsideConfig := func(id int) string { return s.config(id) + ".outside" }
	for id := 1; id <= 3; id++ {
		text, err := os.ReadFile(s.config(id))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(outsideConfig(id), fmt.Appendf(embedded.ReplaceAll(text, nil), "meta-url: %s\n", metaURL(outside.Addr())), 0o600))
	}
	s.stop(1, 2)
	s.kill(3)
	s.runEtcd(1, 2, 3)
	s.follow("### Between an outside etcd and the embedded one", 0, 1, "OLD_CONFIG="+s.config(1), "NEW_CONFIG="+outsideConfig(1))
	s.stop(1, 2, 3)
	for id := 1; id <= 3; id++ {
		require.NoError(t, os.RemoveAll(filepath.Join(s.dataDir(id), "tidemark-etcd")))
		s.launch(id, slices.Concat([]string{"serve", "--config", outsideConfig(id)}, quickStart)...)
	}
	s.awaitReady(1, 2, 3)
	s.awaitStatus(`^healthy$`)
	require.NotContains(t, s.cli("", "cluster"), "voter")
	s.cli("c\n", "produce", "disk")
	s.cli("c\n", "produce", "objects")

	s.stop(1, 2, 3)
	s.runEtcd(1, 2, 3)
	s.follow("### Between an outside etcd and the embedded one", 0, 1, "OLD_CONFIG="+outsideConfig(1), "NEW_CONFIG="+s.config(1))
	s.stop(1, 2, 3)
	s.serve(1, 2, 3)
	s.awaitStatus(wholeCluster)
	s.requireRecords("disk", "a\nb\nc\n")
	s.requireRecords("objects", "a\nc\n")
}

func TestTheAuthorityOfEtcdIsReplacedWhileTheClusterServes(t *testing.T) {
	s := newSite(t, 3)
	s.init(3)
	s.serve(1, 2, 3)
	s.cli("", "topic", "create", "orders", "--partitions=1")
	backup := func(config string) error {
		_, err := s.try("", "backup", filepath.Join(t.TempDir(), "tidemark.meta"), "--config", config)
		return err
	}
	var leaked string
	for _, step := range []string{"trust", "issue", "retire"} {
		s.cli("", "cluster", "replace-authority", s.files(), step)
		if step == "trust" { // these files trust both authorities, and have a certificate from the old one
			leaked = filepath.Join(t.TempDir(), "tidemark.yaml")
			require.NoError(t, os.CopyFS(filepath.Dir(leaked), os.DirFS(filepath.Dir(s.config(1)))))
		}
		require.NoError(t, backup(leaked), step)
		for id := 1; id <= 3 && step != "issue"; id++ {
			s.stop(id)
			s.cli(step+"\n", "produce", "orders")
			s.serve(id)
			s.cli("", "cluster", "wait")
		}
	}
	require.Error(t, backup(leaked))
	require.NoError(t, backup(s.config(1)))
	s.requireRecords("orders", strings.Repeat("trust\n", 3)+strings.Repeat("retire\n", 3))
}
