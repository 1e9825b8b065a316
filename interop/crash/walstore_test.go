package crash

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// twoStores is a node whose data store outlives its disk.
type twoStores struct {
	*testing.T
	node                           *server.Server
	binary, dataDir, store, walURL string
}

func newTwoStores(t *testing.T) *twoStores {
	install, err := server.Located()
	require.NoError(t, err)
	dir := t.TempDir()
	maker, err := server.UnderTest(install, dir)
	require.NoError(t, err)
	if !maker.IsTidemark() {
		t.Skip("Kafka has no object store")
	}
	c := &twoStores{T: t, binary: maker.Binary(), dataDir: t.TempDir(), store: t.TempDir()}
	c.useWALStore("")
	return c
}

// useWALStore names a directory, or none, as the WAL store of the next start and of commands.
func (c *twoStores) useWALStore(dir string) {
	c.walURL = ""
	if dir != "" {
		c.walURL = "file://" + dir
	}
	node, err := server.NewTidemark(server.TidemarkOptions{
		Dir: c.dataDir, Binary: c.binary, Args: []string{"--store=file://" + c.store, "--wal-store=" + c.walURL},
	})
	require.NoError(c, err)
	c.Cleanup(func() { require.NoError(c, node.Kill()) })
	c.node = node
}

func (c *twoStores) try(input string, args ...string) (string, error) {
	command := exec.CommandContext(limited(c.T), c.binary, args...)
	command.Env = append(os.Environ(), "TIDEMARK_FLIGHT="+c.node.FlightAddr(), "TIDEMARK_DATA_DIR="+c.dataDir,
		"TIDEMARK_STORE=file://"+c.store, "TIDEMARK_WAL_STORE="+c.walURL)
	command.Stdin = strings.NewReader(input)
	output, err := command.CombinedOutput()
	return string(output), err
}

func (c *twoStores) run(input string, args ...string) string {
	c.Helper()
	output, err := c.try(input, args...)
	require.NoError(c, err, output)
	return output
}

// appendAndDie starts the node, appends a row to the table t, and kills the node. It returns the table's rows.
func (c *twoStores) appendAndDie(id string) []string {
	c.Helper()
	require.NoError(c, c.node.Start(limited(c.T)))
	c.run("id\n"+id+"\n", "write", "t", "--create", "--buckets=1")
	rows := strings.Fields(c.run("", "read", "t", "--format=csv"))[1:]
	require.NoError(c, c.node.Kill())
	return rows
}

func TestAKilledNodeGainsChangesAndGivesUpAWALStore(t *testing.T) {
	c, first, second := newTwoStores(t), t.TempDir(), t.TempDir()
	c.appendAndDie("1")
	c.useWALStore(first)
	c.appendAndDie("2")
	for _, wrong := range []string{"", second} {
		c.useWALStore(wrong)
		require.Error(t, c.node.Start(limited(t)))
		require.Contains(t, c.node.Output(), "is in the WAL store "+first)
		for _, command := range [][]string{{"check"}, {"wal", "detach", "--execute"}, {"recover", "--data-dir", t.TempDir()}, {"wal", "dump", c.store}} {
			output, _ := c.try("", command...)
			require.Contains(t, output, "in the WAL store "+first, command)
		}
	}
	c.useWALStore(first)
	require.NoError(t, os.RemoveAll(c.node.DataDir()))
	c.run("", "recover", "--execute")
	require.Contains(t, c.run("", "check", "--deep"), "damage 0")
	c.run("", "wal", "detach", "--execute")
	c.useWALStore(second)
	c.appendAndDie("3")
	c.run("", "wal", "detach", "--execute")
	c.useWALStore("")
	require.Equal(t, []string{"1", "2", "3", "4"}, c.appendAndDie("4"))
}

func TestARecoveryWithoutACatalogReadsTheWALStore(t *testing.T) {
	c, wal := newTwoStores(t), t.TempDir()
	c.useWALStore(wal)
	c.appendAndDie("1")
	require.NoError(t, os.RemoveAll(c.node.DataDir()))
	require.NoError(t, os.RemoveAll(filepath.Join(c.store, "tidemark-catalog")))
	output, err := c.try("", "recover", "--execute", "--wal-store=")
	require.Error(t, err)
	require.Contains(t, output, wal)
	require.Contains(t, c.run("", "recover", "--execute"), "records that only a log holds: 1,")
	require.Equal(t, []string{"2"}, c.appendAndDie("2"))
	require.Contains(t, c.run("", "check", "--deep"), "damage 0")
}

func TestGroupsGetTheRecordsThatFollowALostWALStore(t *testing.T) {
	c, wal := newTwoStores(t), t.TempDir()
	kafka := func(input string, args ...string) []string {
		return strings.Fields(c.run(input, append(args, "--server", c.node.Addr())...))
	}
	consume := func() []string { return kafka("", "consume", "orders", "--group", "billing", "--until-end") }
	c.useWALStore(wal)
	require.NoError(t, c.node.Start(limited(t)))
	kafka("", "topic", "create", "orders", "--partitions=1", "--config", "tidemark.storage=object")
	kafka("1\n2\n", "produce", "orders")
	require.Equal(t, []string{"1", "2"}, consume())
	require.NoError(t, c.node.Kill())
	require.NoError(t, os.RemoveAll(wal))
	require.Contains(t, c.run("", "wal", "detach", "--lost", "--execute"), "may be lost")

	c.useWALStore("")
	require.NoError(t, c.node.Start(limited(t)))
	kafka("3\n4\n5\n", "produce", "orders")
	require.Equal(t, []string{"3", "4", "5"}, consume())
	require.Empty(t, consume())
}

func TestOneCommandRecoversANodeThatLostItsDiskWithTheWALOnIt(t *testing.T) {
	c, wal := newTwoStores(t), t.TempDir()
	c.useWALStore(wal)
	require.NoError(t, c.node.Start(limited(t)))
	c.run("id\n1\n", "write", "lake", "--create", "--buckets=1", "--lake", "--lake-freshness=1s")
	require.Eventually(t, func() bool {
		committed, _ := filepath.Glob(filepath.Join(c.store, "lake/default/lake-*/metadata/*.metadata.json"))
		return len(committed) > 1 // the first version is empty
	}, time.Minute, 50*time.Millisecond)
	c.run("id\n1\n", "write", "t", "--create", "--buckets=1")
	require.NoError(t, c.node.Kill())
	require.NoError(t, os.RemoveAll(c.node.DataDir()))
	require.NoError(t, os.RemoveAll(wal))

	output := c.run("", "wal", "detach", "--lost", "--execute")
	require.Regexp(t, `default.t +- +0 +0 +may be lost`, output)
	require.Regexp(t, `default.lake +- +0 +1 `, output, "a lake never gets ahead of its log")
	require.Contains(t, c.run("", "check", "--deep"), "damage 0")
	require.Equal(t, []string{"2"}, c.appendAndDie("2"))
}

func TestWhatHasReplacedUploadedRowsSurvivesTheLossOfTheWALStore(t *testing.T) {
	const rows = "id\n1\n2\n"
	c := newTwoStores(t)
	// Each leaves the rows in the table of its name. The loss follows at once, since any later upload would hide a fault.
	for name, replace := range map[string]func(table, other string){
		"rebuilt":  func(table, _ string) { c.run("", "table", "rebuild", table, "--buckets=2") },
		"swapped":  func(table, other string) { c.run("", "table", "swap", table, other) },
		"replaced": func(table, other string) { c.run("", "sql", "alter table "+table+" replace with "+other) },
		"appended": func(table, other string) { c.run("", "sql", "alter table "+table+" append from "+other) },
	} {
		wal := t.TempDir()
		c.useWALStore(wal)
		require.NoError(t, c.node.Start(limited(t)))
		if name == "appended" {
			c.run("", "table", "create", name, "--schema=id int64")
		} else {
			c.run(rows, "write", name, "--create", "--buckets=1")
		}
		c.run(rows, "write", name+"_next", "--create", "--buckets=1")
		replace(name, name+"_next")
		require.NoError(t, c.node.Kill())
		require.NoError(t, os.RemoveAll(wal))
		c.run("", "wal", "detach", "--lost", "--execute")
		c.useWALStore("")
		require.NoError(t, c.node.Start(limited(t)))
		require.ElementsMatch(t, strings.Fields(rows), strings.Fields(c.run("", "read", name, "--format=csv")), name)
		require.NoError(t, c.node.Kill())
	}
}

func TestAMovedTopicSurvivesTheLossOfTheWALStore(t *testing.T) {
	c, wal := newTwoStores(t), t.TempDir()
	c.useWALStore(wal)
	require.NoError(t, c.node.Start(limited(t)))
	t.Setenv("TIDEMARK_SERVER", c.node.Addr())
	c.run("", "topic", "create", "moved", "--partitions=1")
	c.run("a\nb\n", "produce", "moved")
	c.run("", "topic", "move", "moved", "--to=object")
	require.NoError(t, c.node.Kill())
	require.NoError(t, os.RemoveAll(wal))
	require.Regexp(t, `kafka.moved +- +0 +2 `, c.run("", "wal", "detach", "--lost", "--execute"))
}

func TestADetachRefusesMetadataFromBeforeTheWALStore(t *testing.T) {
	c, older := newTwoStores(t), t.TempDir()
	c.appendAndDie("1")
	require.NoError(t, os.Remove(filepath.Join(c.node.DataDir(), "tidemark.sock")))
	require.NoError(t, os.CopyFS(older, os.DirFS(c.node.DataDir())))
	c.useWALStore(t.TempDir())
	c.appendAndDie("2")
	output, err := c.try("", "wal", "detach", "--data-dir", older, "--execute")
	require.Error(t, err)
	require.Contains(t, output, "the metadata is older than the object store")
}
