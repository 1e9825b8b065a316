package compat

import (
	"bufio"
	"bytes"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The release closes one store, and leaves the other as a kill does. Readers of both versions follow them through the upgrade.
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
			readers := []*reader{startReader(t, program, store)}
			if u.releaseRuns() && u.released.isAtLeast("0.8.0") {
				readers = append(readers, startReader(t, u.released.build(t, "tablets", "reader.go"), store))
			}
			for _, r := range readers {
				require.Equal(t, u.noted(ending), r.print(), ending)
			}
			require.Equal(t, u.noted(ending), current.run(t, program, store, "print", "close"), ending)
			require.Equal(t, "0 true\n600 true\n602 false\n604 false\n", current.run(t, program, store, "retry", "close"), ending)
			extended := current.run(t, program, store, "print", "close")
			require.Contains(t, extended, "rides 10 606 606")
			for _, r := range readers {
				require.Equal(t, extended, r.print(), ending)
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
	errors  bytes.Buffer
}

func startReader(t *testing.T, program, store string) *reader {
	r := &reader{t: t, process: exec.CommandContext(t.Context(), program, store, "follow")}
	r.process.Stderr = &r.errors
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

// print returns all rows that the store has now.
func (r *reader) print() string {
	_, _ = io.WriteString(r.in, "\n") // if the process has ended, the read fails too
	text, err := r.out.ReadString(0)
	if err != nil {
		require.NoError(r.t, r.process.Wait(), "%s", &r.errors)
	}
	require.NoError(r.t, err)
	return strings.TrimSuffix(text, "\x00")
}
