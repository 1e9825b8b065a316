package cluster

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/sqlpool/sqlenv"
	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

// production follows docs/running-it/production.md. Each machine is a directory that stands for its root, and the test does systemd's work.
type production struct {
	*site
	env []string // the variables that the page names, and the store's keys
}

func newProduction(t *testing.T) *production {
	p := &production{site: newSite(t, 3)}
	store, err := server.NewSeaweed(install, t.TempDir())
	require.NoError(t, err)
	require.NoError(t, store.Start(p.ctx))
	t.Cleanup(func() { _ = store.Kill() })
	bucket, err := server.MakeSeaweedBucket(p.ctx, store.Addr(), "tidemark")
	require.NoError(t, err)
	user := server.SeaweedClient()
	nodes := strings.Join(p.addrs, ",")
	psql, err := filepath.Glob("/usr/lib/postgresql/*/bin/psql")
	require.NoError(t, err)
	require.NotEmpty(t, psql, "run interop/setup.sh")
	p.provideDuckDB()
	p.env = []string{
		"PATH=" + filepath.Dir(psql[len(psql)-1]) + ":" + os.Getenv("PATH"), "HOST=127.0.0.1", "TIDEMARK_FLIGHT=127.0.0.1:" + p.port(1),
		"NODES=" + nodes, "SERVERS=" + nodes, "STORE=" + bucket,
		"AWS_ACCESS_KEY_ID=" + user.AccessKey, "AWS_SECRET_ACCESS_KEY=" + user.SecretKey, "AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true",
	}
	return p
}

// port returns one of the first node's consecutive ports, which stand for the default ones.
func (p *production) port(index int) string {
	_, text, _ := net.SplitHostPort(p.addrs[0])
	first, err := strconv.Atoi(text)
	require.NoError(p.t, err)
	return strconv.Itoa(first + index)
}

// provideDuckDB makes an environment that `tidemark sql install` finds complete. The README's test runs a real installation.
func (p *production) provideDuckDB() {
	dir := filepath.Join(p.dir, "opt", "tidemark-sql")
	require.NoError(p.t, os.MkdirAll(filepath.Join(dir, "bin"), 0o700))
	require.NoError(p.t, os.WriteFile(sqlenv.Python(dir), fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\"\n", install.Path("venv", "bin", "python")), 0o700))
	require.NoError(p.t, os.WriteFile(filepath.Join(dir, "tidemark-requirements.txt"), []byte(strings.Join(sqlenv.Requirements(), "\n")+"\n"), 0o600))
}

func (p *production) root(id int) string { return filepath.Join(p.dir, fmt.Sprint("machine", id)) }

func (p *production) block(heading string, index int) string {
	blocks, err := docsteps.Blocks(filepath.Join(install.Root(), "docs", "running-it", "production.md"), heading)
	require.NoError(p.t, err)
	onOneMachine := strings.NewReplacer("/opt/", p.dir+"/opt/", "cluster init", "cluster init --postgres", "port=9432", "port="+p.port(5))
	return onOneMachine.Replace(regexp.MustCompile(`(?m)^    `).ReplaceAllString(blocks[index], ""))
}

func (p *production) shell(dir, script string, env ...string) string {
	p.t.Helper()
	out, err := docsteps.Run(p.ctx, "cd \"$WORK_DIR\"\n"+script, program, slices.Concat(p.env, env, []string{"WORK_DIR=" + dir})...)
	require.NoError(p.t, err)
	return out
}

// asAdministrator runs a block on the reader's own machine.
func (p *production) asAdministrator(heading string, index int) string {
	p.t.Helper()
	var env []string
	if profile := filepath.Join(p.files(), "admin.properties"); fileExists(profile) {
		env = append(env, "TIDEMARK_CLIENT_CONFIG="+profile)
	}
	return p.shell(p.dir, p.block(heading, index), env...)
}

// onMachine runs a block below a machine's root. If that asks systemctl for a start or a restart, it then does that.
func (p *production) onMachine(id int, heading string, index int) string {
	p.t.Helper()
	root := p.root(id)
	script := regexp.MustCompile(`/(etc|usr|var)/`).ReplaceAllString(p.block(heading, index), root+"$0")
	script = strings.ReplaceAll(script, "-o tidemark", fmt.Sprint("-o ", os.Getuid()))
	const standIns = `useradd() { :; }; systemctl() { echo "systemctl $*"; }` + "\n"
	out := p.shell(root, standIns+script, "NODE="+p.name(id), "TIDEMARK_DATA_DIR="+root+"/var/lib/tidemark")
	switch {
	case strings.HasSuffix(out, "systemctl restart tidemark\n"):
		p.stop(id)
		p.startUnit(id)
		p.awaitReady(id)
	case out == "systemctl enable --now --no-block tidemark\n":
		p.startUnit(id)
	}
	return out
}

// startUnit starts the command of a machine's unit file with that file's environment.
func (p *production) startUnit(id int) {
	root := p.root(id)
	unit, err := os.ReadFile(root + "/etc/systemd/system/tidemark.service")
	require.NoError(p.t, err)
	value := func(key string) string {
		found := regexp.MustCompile(`(?m)^` + key + `=-?(.*)$`).FindSubmatch(unit)
		require.NotNil(p.t, found, key)
		return strings.ReplaceAll(string(found[1]), "%S", root+"/var/lib")
	}
	settings, err := os.ReadFile(root + value("EnvironmentFile"))
	require.NoError(p.t, err)
	args := slices.Concat(p.env, []string{value("Environment")}, strings.Fields(string(settings)), strings.Fields(root+value("ExecStart")), quickStart)
	p.running[id] = server.NewCommand("env", args...)
	require.NoError(p.t, p.running[id].Launch())
}

// provide makes an empty machine, and copies to it what the page asks for. A script stands for the binary, which is large.
func (p *production) provide(id int) {
	root := p.root(id)
	for _, dir := range []string{"usr/local/bin", "etc/systemd/system", "var/backups", "var/lib/tidemark"} {
		require.NoError(p.t, os.MkdirAll(filepath.Join(root, dir), 0o700))
	}
	require.NoError(p.t, os.WriteFile(root+"/tidemark", fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\"\n", program), 0o600))
	unit, err := os.ReadFile(filepath.Join(install.Root(), "deploy", "systemd", "tidemark.service"))
	require.NoError(p.t, err)
	require.NoError(p.t, os.WriteFile(root+"/tidemark.service", unit, 0o600))
	p.copyFiles(id)
	p.onMachine(id, "## Start the nodes", 0)
	p.onMachine(id, "## Start the nodes", 1)
}

func (p *production) copyFiles(id int) {
	require.NoError(p.t, os.CopyFS(filepath.Join(p.root(id), p.name(id)), os.DirFS(filepath.Dir(p.config(id)))))
}

// awaitCertificate waits until a node's Kafka listener shows the certificate that is in prod.
func (p *production) awaitCertificate(id int) {
	file := filepath.Join(filepath.Dir(p.config(id)), "listeners.pem")
	issued, err := tls.LoadX509KeyPair(file, file)
	require.NoError(p.t, err)
	dialer := tls.Dialer{Config: p.trust()}
	p.await(func() (string, bool) {
		conn, err := dialer.DialContext(p.ctx, "tcp", p.addrs[id-1])
		if err != nil {
			return err.Error(), false
		}
		defer func() { _ = conn.Close() }()
		return "the old certificate", conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Equal(issued.Leaf)
	})
}

func TestTheProductionPageLeadsFromEmptyMachinesToAnUpgradeAndAViewInPsql(t *testing.T) {
	p := newProduction(t)
	p.asAdministrator("## Write the settings and certificates", 0)
	for _, id := range []int{2, 3, 1} {
		p.provide(id)
	}
	require.Contains(t, p.asAdministrator("## Start the nodes", 2), "healthy\n")
	p.awaitStatus(wholeCluster)
	examined := p.onMachine(1, "## Start the nodes", 3)
	require.Regexp(t, `(?m)^store fencing +ok`, examined)
	require.Regexp(t, `(?m)^sql workers +ok .* starts a worker`, examined)

	p.asAdministrator("## Connect a client", 0)
	require.Contains(t, p.asAdministrator("## Connect a client", 1), "first order\n")
	p.asAdministrator("## Query a view", 0)

	p.onMachine(2, "## Back up", 0)
	backups, err := filepath.Glob(p.root(2) + "/var/backups/*.meta")
	require.NoError(t, err)
	require.Len(t, backups, 1)
	copied := t.TempDir()
	p.cli("", "restore", backups[0], "--data-dir", copied, "--store", "file://"+t.TempDir(), "--execute")
	require.Contains(t, p.cli("", "meta", "dump", "topics", "--data-dir", copied), "orders")

	p.asAdministrator("## Renew the certificates", 0)
	for id := 1; id <= 3; id++ {
		p.copyFiles(id)
		p.onMachine(id, "## Renew the certificates", 1)
		p.awaitCertificate(id)
	}

	for id := 1; id <= 3; id++ {
		before := p.running[id].PID()
		p.onMachine(id, "## Upgrade", 0)
		require.NotEqual(t, before, p.running[id].PID())
		p.asAdministrator("## Upgrade", 1)
	}

	p.kill(1)
	require.NoError(t, os.RemoveAll(p.root(1)))
	p.provide(1)
	p.awaitReady(1)
	p.asAdministrator("## Start the nodes", 2)
	p.requireRecords("orders", "first order\n")
	require.Regexp(t, `(?s)default \| cities \| materialized view.*Bergen \| 2`, p.asAdministrator("## Query a view", 1))
}
