package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

const (
	password = "correct horse=battery"
	patience = 3 * time.Minute
)

var (
	install server.Install
	binary  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-security-")
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func start(t *testing.T, dir string, args ...string) *server.Secured {
	s, err := server.StartSecuredTidemark(t.Context(), binary, dir, args...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Kill() })
	return s
}

// try runs a program and returns all that it printed.
func try(c *exec.Cmd, input string) (string, error) {
	var out strings.Builder
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &out
	if err := c.Start(); err != nil {
		return "", err
	}
	defer time.AfterFunc(patience, func() { _ = c.Process.Kill() }).Stop()
	err := c.Wait()
	return out.String(), err
}

func run(t *testing.T, c *exec.Cmd, input string) string {
	t.Helper()
	out, err := try(c, input)
	require.NoError(t, err, "%v: %s", c.Args, out)
	return out
}

func fails(t *testing.T, c *exec.Cmd, want string) {
	t.Helper()
	out, err := try(c, "x\n")
	require.Error(t, err, "%v: %s", c.Args, out)
	require.Contains(t, out, want)
}

func tidemark(words string, more ...string) *exec.Cmd {
	return exec.Command(binary, append(strings.Fields(words), more...)...)
}

// administer runs commands on the open listener, with the password as their input, and returns the words that the last one printed.
func administer(t *testing.T, s *server.Secured, commands ...string) (out string) {
	t.Helper()
	for _, c := range commands {
		out = run(t, tidemark(c, "--server", s.Addr()), password+"\n")
	}
	return strings.Join(strings.Fields(out), " ")
}

func writeFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}
