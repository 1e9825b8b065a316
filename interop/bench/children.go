package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
)

// storeDelay is what the object store adds to each request.
const storeDelay = 40 * time.Millisecond

// selfCommand runs this program for work that would be on another machine. In a process of its own and with the lowest priority,
// it takes little from the server and from the client that is timed.
func selfCommand(ctx context.Context, args ...string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	child := exec.CommandContext(ctx, "nice", append([]string{"-n", "19", program}, args...)...)
	child.Stderr = os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return child, nil
}

// storeMain serves a bucket until ctx ends. Its argument is the file that gets the bucket's URL.
func storeMain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("usage: bench store FILE")
	}
	debug.SetGCPercent(10) // its objects may be half of the machine's memory
	store := distantstore.Start(storeDelay, false)
	defer store.Close()
	if err := os.WriteFile(args[0], []byte(store.StoreURL()), 0o600); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// readerMain consumes so many records of a topic over TLS, as fast as it can.
func readerMain(ctx context.Context, args []string) error {
	if len(args) != 4 {
		return errors.New("usage: bench reader ADDRESS CA_FILE TOPIC RECORDS")
	}
	authority, err := os.ReadFile(args[1])
	if err != nil {
		return err
	}
	records, err := strconv.Atoi(args[3])
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	client, err := kgo.NewClient(kgo.SeedBrokers(args[0]), kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}), kgo.ConsumeTopics(args[2]))
	if err != nil {
		return err
	}
	defer client.Close()
	for records > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		records -= fetches.NumRecords()
	}
	return nil
}
