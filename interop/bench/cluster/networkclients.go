package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
)

// networkClients returns one client of each kind. Kafka's clients leave a silent node only after their own timeouts, so those are short.
func (s *subject) networkClients(ctx context.Context, env driver.Env) ([]writer, error) {
	timeouts := []kgo.Opt{kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.DialTimeout(time.Second)}
	var flight []string
	for _, n := range s.Nodes {
		flight = append(flight, n.FlightAddr())
	}
	_, topicErr := s.admin.CreateTopic(ctx, partitions, 3, nil, "group")
	disk, diskErr := s.topicWriter(ctx, "disk", timeouts...)
	object, objectErr := s.topicWriter(ctx, "object", timeouts...)
	table, tableErr := s.tableWriter(ctx)
	group, groupErr := pythonClient(env, "librdkafka", s.Addrs())
	python, pythonErr := pythonClient(env, "python", flight)
	scans := writer{name: "scans", write: func() error { return s.scanAtReadyNodes(ctx) }, close: func() {}}
	return []writer{disk, object, group, table, python, scans}, errors.Join(topicErr, diskErr, objectErr, tableErr, groupErr, pythonErr)
}

// scanAtReadyNodes returns once some nodes say that they are ready, and each of those has read the table.
func (s *subject) scanAtReadyNodes(ctx context.Context) error {
	const timeout = 500 * time.Millisecond
	for {
		var isAnyReady atomic.Bool
		var scans errgroup.Group
		for _, n := range s.Nodes {
			scans.Go(func() error {
				if !n.SaysReady(ctx, timeout) {
					return nil
				}
				isAnyReady.Store(true)
				return n.Scan(ctx, 2*timeout, "rows")
			})
		}
		err := scans.Wait()
		if err == nil && isAnyReady.Load() {
			return nil
		}
		if *trace {
			log.Println("a scan has failed:", err)
		}
		if err := backoff.Sleep(ctx, *writePause); err != nil {
			return err
		}
	}
}

func pythonClient(env driver.Env, kind string, servers []string) (writer, error) {
	script := env.Install.Python("bench/pause_client.py", kind, strings.Join(servers, ","))
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(env.Install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	script.Stderr = os.Stderr
	requests, inErr := script.StdinPipe()
	out, outErr := script.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return writer{}, err
	}
	answers := bufio.NewReader(out)
	write := func() error {
		if _, err := fmt.Fprintln(requests); err != nil {
			return err
		}
		_, err := answers.ReadString('\n')
		return err
	}
	stop := func() {
		_ = script.Process.Kill() // it may have failed already
		_ = script.Wait()
	}
	return writer{name: kind, write: write, close: stop}, script.Start()
}
