//go:build peers

package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
)

// image is the last stage of the Dockerfile.
type image struct {
	root   string // its files
	config struct {
		User            string
		Env             []string
		Entrypoint, Cmd []string
		Volumes         map[string]struct{}
	}
}

const imageName = "localhost/tidemark"

func buildahArgs(args ...string) []string {
	return append([]string{"--root", filepath.Join(scratch, "images"), "--runroot", "/run/images", "--storage-driver", "vfs"}, args...)
}

func buildah(args ...string) (string, error) {
	out, err := try(context.Background(), "", "buildah", buildahArgs(args...)...)
	return strings.TrimSpace(out), err
}

// builtImage builds the Dockerfile without base images: a directory with the binary under test replaces its first stage.
var builtImage = sync.OnceValues(func() (*image, error) {
	stage := filepath.Join(scratch, "build-stage")
	const fill = `mkdir -p "$0/empty" "$0/context" && install -D "$1" "$0/src/bin/tidemark" && install -D -m 644 "$2" "$0$2"`
	if _, err := try(context.Background(), "", "sh", "-c", fill, stage, binary, "/etc/ssl/certs/ca-certificates.crt"); err != nil {
		return nil, err
	}
	_, err := buildah("build", "--pull-never", "--isolation", "chroot", "--format", "docker", "--build-context", "build="+stage,
		"--file", filepath.Join(install.Root(), "Dockerfile"), "--tag", imageName, filepath.Join(stage, "context"))
	if err != nil {
		return nil, err
	}
	i := &image{}
	if _, i.root, err = newContainer(); err != nil {
		return nil, err
	}
	description, err := buildah("inspect", "--type", "image", imageName)
	if err != nil {
		return nil, err
	}
	var described struct {
		Docker struct{ Config json.RawMessage }
	}
	if err := json.Unmarshal([]byte(description), &described); err != nil {
		return nil, err
	}
	return i, json.Unmarshal(described.Docker.Config, &i.config)
})

func newContainer() (name, root string, err error) {
	if name, err = buildah("from", "--pull-never", imageName); err != nil {
		return "", "", err
	}
	root, err = buildah("mount", name)
	return name, root, err
}

func readOnly(dir string) error {
	return syscall.Mount("", dir, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY, "")
}

// processOf returns the process whose command line is exactly args.
func processOf(t *testing.T, args []string) (pid int) {
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	for _, name := range lines {
		if line, _ := os.ReadFile(name); string(line) == strings.Join(args, "\x00")+"\x00" {
			_, err := fmt.Sscanf(name, "/proc/%d/cmdline", &pid)
			require.NoError(t, err)
		}
	}
	require.NotZero(t, pid, "no process runs %s", args)
	return pid
}

func answersOK(client *http.Client, url string) error {
	answer, err := client.Get(url)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	return nil
}

func TestTheImageRunsTheFirstExampleAsItsUserWithAReadOnlyRoot(t *testing.T) {
	built, err := builtImage()
	require.NoError(t, err)
	container, root, err := newContainer()
	require.NoError(t, err)
	run(t, "buildah", buildahArgs("run", "--isolation", "chroot", container, "/tidemark", "version")...) // makes the mount points
	require.NoError(t, bind(root, root))

	command := slices.Concat(built.config.Entrypoint, built.config.Cmd)
	start := func() (stop func()) {
		run(t, "mkdir", "-p", root+"/dev", root+"/proc", root+"/sys", root+"/run")
		run(t, "touch", root+"/etc/hosts", root+"/etc/hostname", root+"/etc/resolv.conf", root+"/run/.containerenv")
		require.NoError(t, readOnly(root))
		process := launch(t, "buildah", buildahArgs(slices.Concat([]string{"run", "--isolation", "chroot", container}, command)...)...)
		await(t, 2*time.Minute, func() error {
			require.NoError(t, process.Alive())
			return answersOK(http.DefaultClient, "http://"+gateway+":9180/readyz") // not on loopback, as through a published port
		})
		// The container keeps its read-only copy of the mount. buildah removes its mount points through this one at the end.
		require.NoError(t, syscall.Mount("", root, "", syscall.MS_BIND|syscall.MS_REMOUNT, ""))
		pid := processOf(t, command)
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) }) // after a failure; it would outlive buildah, and keep its ports
		require.Regexp(t, `(?m)^Uid:\s+65532\s+65532\s`, readFile(t, fmt.Sprintf("/proc/%d/status", pid)))
		inside := fmt.Sprintf("/proc/%d/root", pid)
		require.ErrorIs(t, os.WriteFile(inside+"/new", nil, 0o644), syscall.EROFS)
		require.Contains(t, readFile(t, inside+"/etc/ssl/certs/ca-certificates.crt"), "BEGIN CERTIFICATE")
		require.NoDirExists(t, inside+"/usr")
		run(t, "env", "--unset=TMPDIR", "chroot", "--userspec", built.config.User, inside, "/tidemark", "backup", "/tmp/backup", "--data-dir", "/data")
		return func() {
			require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
			code, err := process.Wait(t.Context())
			require.NoError(t, err)
			require.Zero(t, code, process.Output())
			require.NotContains(t, process.Output(), "level=ERROR")
			_, shown, _ := strings.Cut(readFile(t, "docs/running-it/containers.md"), "```text\n")
			shown, _, _ = strings.Cut(shown, "\n```")
			// buildah copies stdout and stderr separately, so a line of the log can arrive between any two others.
			isLog := func(line string) bool { return strings.HasPrefix(line, "time=") }
			printed := slices.DeleteFunc(strings.Split(process.Output(), "\n"), isLog)
			require.True(t, docsteps.Shows(strings.Split(shown, "\n"), printed), process.Output())
		}
	}
	stop := start()

	example := blocks(t, "README.md", "## Produce to a topic, query the table")[0]
	example = strings.Replace(example, "sum(total) from shop.orders group by city", "total from shop.orders", 1) // this image has no DuckDB
	out, err := docsteps.Run(t.Context(), strings.ReplaceAll(example, "bin/tidemark", "tidemark"), binary)
	require.NoError(t, err)
	require.Regexp(t, `Bergen +12.5`, out)

	run(t, binary, "table", "create", "visits", "--schema", "at timestamp(ms, Europe/Berlin)")
	feed(t, `{"at": "2026-07-01 10:00:00"}`+"\n", binary, "produce", "visits")
	run(t, binary, "ingest", "create", "visits", "--topic", "visits", "--table", "visits", "--format", "json", "--wait")
	stop()

	defer start()()
	require.Contains(t, run(t, binary, "read", "visits", "--format", "jsonl"), "2026-07-01T08:00:00", "the binary has the time zones")
}
