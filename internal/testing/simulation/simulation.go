// Package simulation runs tests of whole nodes on virtual time and a network in memory. Time passes only while every goroutine
// waits, so no timeout depends on the machine's load, and waiting for a job's next round costs nothing.
//
// Clients must connect with [network.Dial], as [http.DefaultTransport] then does. A real socket, a child process, a loop that never
// waits, or a wait for a mutex whose holder waits for a timer stops the clock.
package simulation

import (
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

const childVariable = "TEST_SIMULATION"

// Active reports whether this process runs a simulation.
func Active() bool { return os.Getenv(childVariable) != "" }

// Run runs the whole body of a test or subtest, in parallel with others. It gets a process of its own, because nodes share encoders
// whose channels must not be used in more than one bubble of package synctest.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if Active() {
		runInBubble(t, test)
		return
	}
	t.Parallel()
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	args := []string{"-test.run=" + only, "-test.v"}
	if deadline, has := t.Deadline(); has { // the child ends first, so that its stacks are shown
		args = append(args, "-test.timeout="+(time.Until(deadline)*9/10).String())
	}
	for _, arg := range os.Args {
		if strings.HasPrefix(arg, "-test.gocoverdir=") {
			args = append(args, arg)
		}
	}
	child := exec.CommandContext(t.Context(), os.Args[0], args...)
	child.Env = append(os.Environ(), childVariable+"=1")
	output, err := child.CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(output), "--- PASS: "+t.Name()+" ") {
		t.Fatal("the child process did not run the test")
	}
}

func runInBubble(t *testing.T, test func(*testing.T)) {
	memory := &memoryNetwork{listeners: map[string]*listener{}}
	network.Listen = memory.listen
	network.Dial = memory.dial
	http.DefaultTransport = &http.Transport{DialContext: memory.dial}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))) // a bubble begins in 2000, before the dates in test data
		t.Cleanup(func() { time.Sleep(time.Minute) })                       // the clock stops with the test, and closed clients may still be backing off
		test(t)
	})
}
