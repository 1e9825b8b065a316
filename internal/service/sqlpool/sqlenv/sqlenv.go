// Package sqlenv makes and finds the private Python environment of the SQL workers.
package sqlenv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// OldestMinorVersion is the minor version of the oldest Python 3 in which a worker runs.
const OldestMinorVersion = 14

// Requirements returns the packages of an environment, in the versions that the tests use.
func Requirements() []string { return []string{"duckdb==2.0.1", "pyarrow==27.0.0", "fsspec==2027.1.0"} }

// markFile has the requirements of a complete environment. Only a directory with it is replaced.
const markFile = "tidemark-requirements.txt"

// DefaultDir returns where a server of the current user looks for the environment.
func DefaultDir() (string, error) {
	data := os.Getenv("XDG_DATA_HOME")
	if !filepath.IsAbs(data) {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		data = filepath.Join(home, ".local", "share")
	}
	return filepath.Join(data, "tidemark", "sql"), nil
}

// Python returns the path of an environment's interpreter.
func Python(dir string) string { return filepath.Join(dir, "bin", "python") }

// Installed returns the interpreter of the environment in [DefaultDir], or "" if there is none.
func Installed() string {
	dir, err := DefaultDir()
	if err != nil {
		return ""
	}
	if _, err := os.Stat(filepath.Join(dir, markFile)); err != nil {
		return ""
	}
	return Python(dir)
}

// Install makes an environment in dir from an interpreter, and reports false if a working one with [Requirements] was there.
// An earlier one is replaced only once the new one works. pip writes to progress, and takes its usual settings.
func Install(ctx context.Context, python, dir string, progress io.Writer) (changed bool, _ error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return false, err
	}
	wanted := []byte(strings.Join(Requirements(), "\n") + "\n")
	marked, err := os.ReadFile(filepath.Join(dir, markFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if entries, _ := os.ReadDir(dir); len(entries) > 0 { // a missing directory has none
			return false, fmt.Errorf("%s has other files; choose an empty directory", dir)
		}
	case err != nil:
		return false, err
	case bytes.Equal(marked, wanted) && check(ctx, dir, io.Discard) == nil:
		return false, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return false, err
	}
	scratch, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".installing-")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // what is left does no harm
	built := filepath.Join(scratch, "new")
	if err := build(ctx, python, built, progress); err != nil {
		return false, err
	}
	if err := os.WriteFile(filepath.Join(built, markFile), wanted, 0o644); err != nil {
		return false, err
	}
	// The interpreter finds its environment by its own path, so that can move.
	if err := os.Rename(dir, filepath.Join(scratch, "old")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return true, os.Rename(built, dir)
}

func build(ctx context.Context, python, dir string, progress io.Writer) error {
	isRecent := fmt.Sprintf("import sys; sys.exit(sys.version_info < (3, %d))", OldestMinorVersion)
	if err := run(ctx, progress, python, "-c", isRecent); err != nil {
		return fmt.Errorf("%s is missing or older than Python 3.%d (%w); install one, or name it with --python", python, OldestMinorVersion, err)
	}
	if err := run(ctx, progress, python, "-m", "venv", dir); err != nil {
		return fmt.Errorf("%s cannot make a virtual environment (%w); on Debian and Ubuntu, install python3-venv", python, err)
	}
	install := append([]string{"-I", "-m", "pip", "install", "--disable-pip-version-check", "--no-input", "--only-binary", ":all:"}, Requirements()...)
	if err := run(ctx, progress, Python(dir), install...); err != nil {
		return fmt.Errorf("pip failed (%w); without access to PyPI, set PIP_INDEX_URL or PIP_FIND_LINKS", err)
	}
	if err := check(ctx, dir, progress); err != nil {
		return fmt.Errorf("the installed packages do not work on this machine: %w", err)
	}
	return nil
}

func check(ctx context.Context, dir string, progress io.Writer) error {
	return run(ctx, progress, Python(dir), "-I", "-c", "import duckdb, fsspec, pyarrow.flight; duckdb.sql('select 1').fetchall()")
}

func run(ctx context.Context, output io.Writer, program string, args ...string) error {
	command := exec.CommandContext(ctx, program, args...)
	command.Stdout = output
	command.Stderr = output
	command.WaitDelay = time.Second
	return command.Run()
}
