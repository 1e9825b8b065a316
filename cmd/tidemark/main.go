// Command tidemark is a streaming log server that Kafka clients talk to, and the tools around it.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
	_ "time/tzdata" // for machines and images without zone files

	"github.com/tidemark-io/tidemark/cmd/tidemark/command"
	"github.com/tidemark-io/tidemark/internal/base/initgc"
)

func main() {
	initgc.Resume()
	ctx, stop := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go watch(signals, stop)
	os.Exit(command.Main(ctx, os.Args[1:], command.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}))
}

// sameRequest is how long after the first signal another one only repeats it. timeout(1), shells and init systems signal both a
// process and its group; SIGTERM gets longer than a clean stop may take.
var sameRequest = map[os.Signal]time.Duration{os.Interrupt: time.Second / 2, syscall.SIGTERM: 30 * time.Second}

// watch calls stop at the first signal, and ends the process at a later one, whatever it still waits for. What was acknowledged is
// on disk.
func watch(signals <-chan os.Signal, stop func()) {
	<-signals
	first := time.Now()
	stop()
	for s := range signals {
		if time.Since(first) > sameRequest[s] {
			os.Exit(command.ExitFailed)
		}
	}
}
