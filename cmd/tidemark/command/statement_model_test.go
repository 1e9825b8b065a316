package command

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/statementmodel"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

// childVariable makes the test binary run its arguments as a command line, in a process that can be killed.
const childVariable = "TIDEMARK_TEST_CHILD"

func runIfChild() {
	if os.Getenv(childVariable) != "" {
		_ = os.Unsetenv(childVariable) // the server refuses variables that are no settings
		os.Exit(Main(context.Background(), os.Args[1:], Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}))
	}
}

// killableServer is a single node in a child process, with a store outside its data directory.
type killableServer struct {
	t           *testing.T
	data, store string
	node        statementmodel.Node
	kafka       string
	log         *lockedBuffer
	process     *exec.Cmd
}

func (s *killableServer) start() {
	out := newLockedBuffer()
	s.process = exec.Command(os.Args[0], "serve", "--data-dir", s.data, "--store", s.store, "--sql=false", "--wal.batch_interval=5ms",
		"--kafka-listen", s.kafka, "--flight-listen", s.node.Flight, "--http-listen", s.node.HTTP, "--postgres-listen", s.node.Postgres)
	s.process.Env = append(os.Environ(), childVariable+"=1")
	s.process.Stdout = out
	s.process.Stderr = s.log
	require.NoError(s.t, s.process.Start())
	require.Eventually(s.t, func() bool { return strings.Contains(out.String(), "ready\n") }, patience, 10*time.Millisecond)
}

func (s *killableServer) kill() {
	_ = s.process.Process.Kill() // it may have been killed already
	_ = s.process.Wait()         // which reports the signal
}

func (s *killableServer) restart() {
	s.kill()
	s.start()
}

func (s *killableServer) recoverFromStore() {
	s.kill()
	require.NoError(s.t, os.RemoveAll(s.data))
	done(s.t, "", "recover", "--data-dir", s.data, "--store", s.store, "--execute")
	s.start()
}

func TestStatementsOnLogsKeepWhatWasAcknowledgedThroughKillsAndRecoveries(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(1, 2)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			s := &killableServer{
				t: t, data: filepath.Join(t.TempDir(), "data"), store: "file://" + t.TempDir(), kafka: unusedAddress(t), log: newLockedBuffer(),
				node: statementmodel.Node{Postgres: unusedAddress(t), Flight: unusedAddress(t), HTTP: unusedAddress(t)},
			}
			t.Cleanup(func() {
				s.kill()
				if t.Failed() {
					t.Log(s.log.String())
				}
			})
			s.start()
			store := dir.OpenReadOnly(vfs.OS(), strings.TrimPrefix(s.store, "file://"))
			defer func() { assert.NoError(t, store.Close()) }()
			faults := []statementmodel.Fault{{Run: s.restart}, {Run: s.recoverFromStore, IsRecovery: true}}
			statementmodel.Run(t, statementmodel.Options{
				Seed: seed, Nodes: []statementmodel.Node{s.node}, Store: store, StoreURL: s.store + "/",
				Faults: slices.Repeat(faults, sweep.Count(1, 15)), Statements: int64(sweep.Count(8, 15)),
			})
		})
	}
}
