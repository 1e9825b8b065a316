//go:build peers

package deploy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
	// scratch lasts as long as the tests.
	scratch string
)

// scratchVariable tells the test binary that it runs inside its namespaces.
const scratchVariable = "INTEROP_DEPLOY_SCRATCH"

func TestMain(m *testing.M) {
	var err error
	if install, err = server.Located(); err == nil {
		scratch = os.Getenv(scratchVariable)
		if scratch == "" {
			err = runIsolated()
		} else if err = prepare(); err == nil {
			os.Exit(m.Run())
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runIsolated runs the test binary again in new namespaces.
func runIsolated() error {
	if os.Geteuid() != 0 {
		return errors.New("these tests need root, for namespaces and buildah")
	}
	if _, err := os.Stat(install.Path("crds.stamp")); err != nil {
		return fmt.Errorf("run interop/setup.sh peers deploy: %w", err)
	}
	dir, err := os.MkdirTemp("", "tidemark-deploy-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	built, err := server.BuildTidemark(install, dir)
	if err != nil {
		return err
	}
	runtime.LockOSThread() // Pdeathsig fires when this thread ends
	tests := exec.Command(os.Args[0], os.Args[1:]...)
	tests.Env = append(os.Environ(), scratchVariable+"="+dir, "INTEROP_BINARY="+built, "TMPDIR="+dir)
	tests.Stdout = os.Stdout
	tests.Stderr = os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return tests.Run()
}

func prepare() error {
	binary = os.Getenv("INTEROP_BINARY")
	if err := syscall.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return err
	}
	path := install.Path("kubernetes", "bin") + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin"
	return errors.Join(os.Setenv("PATH", path), os.Chdir(install.Root()), prepareNetwork())
}

// try runs a program and returns its standard output. The error has its standard error.
func try(ctx context.Context, stdin, program string, args ...string) (string, error) {
	var stderr strings.Builder
	command := exec.CommandContext(ctx, program, args...)
	command.Stdin = strings.NewReader(stdin)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", program, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	return feed(t, "", program, args...)
}

func feed(t *testing.T, stdin, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	out, err := try(ctx, stdin, program, args...)
	require.NoError(t, err)
	return out
}

// await polls until check returns nil.
func await(t *testing.T, limit time.Duration, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for err := check(); err != nil; err = check() {
		require.True(t, time.Now().Before(deadline), "after %s: %v", limit, err)
		time.Sleep(time.Second)
	}
}

// launch starts a program that runs until the test ends.
func launch(t *testing.T, program string, args ...string) *server.Server {
	process := server.NewCommand(program, args...)
	require.NoError(t, process.Launch())
	t.Cleanup(func() {
		if err := process.Alive(); err != nil && t.Failed() {
			t.Log(err)
		}
		require.NoError(t, process.Kill())
	})
	return process
}

func writeFile(t *testing.T, name, text string, mode os.FileMode) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
	require.NoError(t, os.WriteFile(name, []byte(text), mode))
	return name
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

// blocks returns the commands under a heading of a page.
func blocks(t *testing.T, page, heading string) []string {
	t.Helper()
	found, err := docsteps.Blocks(page, heading)
	require.NoError(t, err)
	return found
}
