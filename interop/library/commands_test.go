package library

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tablet"
)

func (p place) binary() string {
	binary, err := server.BuildTidemark(install, p.TempDir())
	require.NoError(p, err)
	return binary
}

// tidemark runs a command that must succeed, and returns its output.
func (p place) tidemark(args ...string) string {
	p.Helper()
	command := exec.CommandContext(p.ctx, p.binary(), args...)
	command.Dir = p.TempDir()
	output, err := command.CombinedOutput()
	require.NoError(p, err, "%s: %s", args, output)
	return string(output)
}

func TestTheServersCommandsReadWhatTheLibraryWrote(t *testing.T) {
	t.Parallel()
	p := newPlace(t, false)
	store, l := p.newLog(tablet.Options{})
	l.add(1, 2)
	changelog := p.log(store, "changelog", tablet.Config{Schema: schema, PrimaryKey: []string{"n"}})
	changelog.append(tablet.AppendOptions{Changes: []tablet.Change{tablet.Insert, tablet.Insert}}, 1, 2)
	require.Contains(t, p.tidemark("wal", "dump", p.location), "stream 1")
	require.NoError(t, changelog.Trim(p.ctx, 1))
	require.NoError(t, store.Close(p.ctx))

	require.Contains(t, p.tidemark("check", "--deep", "--store", p.location), "2 streams  every record read  damage 0")
	objects, err := filepath.Glob(filepath.Join(p.path(), "*", "DEFAULT", "[0-9]*"))
	require.NoError(t, err)
	require.NotEmpty(t, objects)
	require.Contains(t, p.tidemark("object", "dump", objects[0]), "stream")

	// A server can take the store over for good, and has each tablet as a table.
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: p.binary(), Args: []string{"--store", p.location}})
	require.NoError(t, err)
	require.Contains(t, p.tidemark("recover", "--store", p.location, "--data-dir", s.DataDir()), "default.changelog is a trimmed changelog")
	p.tidemark("recover", "--execute", "--store", p.location, "--data-dir", s.DataDir())
	require.Contains(t, p.tidemark("meta", "dump", "tables", "--data-dir", s.DataDir()), "default.changelog")
	require.NoError(t, s.Start(p.ctx))
	t.Cleanup(func() { _ = s.Kill() })
	read := func() string { return p.tidemark("read", "log", "--format", "csv", "--flight", s.FlightAddr()) }
	require.Equal(t, "n,text\n1,row 1\n2,row 2\n", read())
	_, err = tablet.Open(p.ctx, p.location, tablet.Options{})
	require.ErrorIs(t, err, tablet.ErrInUse)
	_, err = tablet.OpenReader(p.ctx, p.location, tablet.ReaderOptions{})
	require.ErrorIs(t, err, tablet.ErrInUse)
	require.Equal(t, "n,text\n1,row 1\n2,row 2\n", read())
	require.NoError(t, s.Stop(p.ctx))
}
