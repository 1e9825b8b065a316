package compat

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// The release closes one store, and leaves the other as a kill does. A reader that was upgraded first follows them through the
// upgrade. The release's reader does too, or else fails: it must not go on showing the old rows.
func TestReleasedStoresOfTheTabletLibraryOpenWhole(t *testing.T) {
	program := current.build(t, "tablets", "reader.go")
	endings := []string{"close", "exit"}
	scenario{name: "tablets", first: "0.7.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		u.inRelease(func() {
			released := u.released.build(t, "tablets")
			for _, ending := range endings {
				current.run(t, released, u.path(ending), "create", "close")
				u.note(ending, current.run(t, released, u.path(ending), "extend", "print", ending))
			}
		})
		for _, ending := range endings {
			store := u.path(ending)
			require.Equal(t, []string{"log"}, kindsWithPlanes(t, store))
			for _, want := range []string{"rides 10 602 602", "601 +A 601 city6 601", "1 -U", "3 -D"} {
				require.Contains(t, u.noted(ending), want)
			}
			current.run(t, current.binary, "check", "--deep", "--store", "file://"+store)
			upgraded := startReader(t, program, store)
			upgraded.requireRows(u.noted(ending))
			var earlier *reader
			if u.releaseRuns() && u.released.isAtLeast("0.8.0") {
				earlier = startReader(t, u.released.build(t, "tablets", "reader.go"), store)
				earlier.requireRows(u.noted(ending))
			}
			require.Equal(t, u.noted(ending), current.run(t, program, store, "print", "close"), ending)
			require.Equal(t, "0 true\n600 true\n602 false\n604 false\n", current.run(t, program, store, "retry", "close"), ending)
			extended := current.run(t, program, store, "print", "close")
			require.Contains(t, extended, "rides 10 606 606")
			upgraded.requireRows(extended)
			switch {
			case earlier == nil:
			case u.released.level(t) == meta.NewestLevel:
				earlier.requireRows(extended)
			default:
				_, err := earlier.print()
				require.ErrorContains(t, err, "written by a newer version")
			}
			current.run(t, current.binary, "check", "--deep", "--store", "file://"+store)
		}
	})
}

// reader is a process that has a store open with OpenReader.
type reader struct {
	t       *testing.T
	process *exec.Cmd
	in      io.Writer
	out     *bufio.Reader
	stderr  bytes.Buffer
}

func startReader(t *testing.T, program, store string) *reader {
	r := &reader{t: t, process: exec.CommandContext(t.Context(), program, store, "follow")}
	r.process.Stderr = &r.stderr
	var err error
	r.in, err = r.process.StdinPipe()
	require.NoError(t, err)
	out, err := r.process.StdoutPipe()
	require.NoError(t, err)
	r.out = bufio.NewReader(out)
	require.NoError(t, r.process.Start())
	t.Cleanup(func() { _ = r.process.Wait() }) // the end of the context has killed it
	return r
}

// print returns all rows that the store has now, or the errors with which the process has ended.
func (r *reader) print() (string, error) {
	_, _ = io.WriteString(r.in, "\n") // if the process has ended, the read fails too
	text, err := r.out.ReadString(0)
	if err != nil {
		exit := r.process.Wait()
		return "", fmt.Errorf("%w: %s", errors.Join(err, exit), &r.stderr)
	}
	return strings.TrimSuffix(text, "\x00"), nil
}

func (r *reader) requireRows(want string) {
	r.t.Helper()
	rows, err := r.print()
	require.NoError(r.t, err)
	require.Equal(r.t, want, rows)
}
