package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/cluster"
)

// diskLoad keeps the disk busy for the time of a measurement.
type diskLoad struct {
	name string
	run  func(context.Context, *subject) (bytesPerSecond float64, err error)
}

var diskLoads = []diskLoad{
	{"none", func(context.Context, *subject) (float64, error) {
		time.Sleep(*duration)
		return 0, nil
	}},
	{"producers", func(ctx context.Context, s *subject) (float64, error) { return s.produce(ctx, nil) }},
	{"producers with `tidemark.flush=os`", func(ctx context.Context, s *subject) (float64, error) {
		return s.produce(ctx, map[string]*string{"tidemark.flush": new("os")})
	}},
	{"another program that syncs after each GiB", func(_ context.Context, s *subject) (float64, error) {
		return writeFiles(s.Nodes[0].DataDir() + ".large")
	}},
}

// countElections changes metadata under each load on the disk. An idle etcd syncs nothing, so no disk could stall it.
func countElections(ctx context.Context, env driver.Env) error {
	fmt.Println("| load | written, MB/s | elections | a change of metadata: median, ms | slowest, ms |\n|---|---:|---:|---:|---:|")
	for _, load := range diskLoads {
		if err := countElectionsUnder(ctx, env, load); err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
	}
	return nil
}

// countElectionsUnder prints one row. Only etcd's leader has its log on the disk: a follower that stalls too would start no election.
func countElectionsUnder(ctx context.Context, env driver.Env, load diskLoad) error {
	memory, err := os.MkdirTemp("/dev/shm", "tidemark-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(memory) }()
	s, err := newSubject(ctx, env, "", cluster.Options{Embedded: true})
	defer func() { _ = os.RemoveAll(filepath.Join(env.Dir, s.name)) }()
	defer s.close()
	if err != nil {
		return err
	}
	for _, n := range s.Nodes[1:] {
		target := filepath.Join(memory, fmt.Sprint(n.ID))
		link := filepath.Join(n.DataDir(), "tidemark-etcd")
		if err := errors.Join(os.Mkdir(target, 0o700), os.MkdirAll(n.DataDir(), 0o700), os.Symlink(target, link)); err != nil {
			return err
		}
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	before, err := s.etcdLeader(ctx)
	if err != nil {
		return err
	}
	if before.Node != 1 {
		return errors.New("the first node has lost etcd's lead before the load began")
	}
	rate, changes, err := s.changeMetadataDuring(ctx, load)
	if err != nil {
		return err
	}
	after, err := s.etcdLeader(ctx)
	if err != nil {
		return err
	}
	slices.Sort(changes)
	fmt.Printf("| %s | %.0f | %d | %d | %d |\n", load.name, rate/1e6, after.Term-before.Term,
		changes[len(changes)/2].Milliseconds(), changes[len(changes)-1].Milliseconds())
	return nil
}

// produce writes to a topic with three replicas.
func (s *subject) produce(ctx context.Context, settings map[string]*string) (float64, error) {
	if _, err := s.admin.CreateTopic(ctx, partitions, 3, settings, "load"); err != nil {
		return 0, err
	}
	records, err := s.rate(ctx, "load", *duration)
	return records * recordBytes * 3, err
}

// writeFiles stands for another program on the same disk, such as a copy of a large file.
func writeFiles(name string) (float64, error) {
	block := make([]byte, 1<<20)
	_, _ = rand.Read(block) // never fails
	began := time.Now()
	var written float64
	for time.Since(began) < *duration {
		file, err := os.Create(name)
		if err != nil {
			return 0, err
		}
		for i := 0; i < 1024 && err == nil; i++ {
			_, err = file.Write(block)
		}
		if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
			return 0, err
		}
		written += 1 << 30
	}
	return written / time.Since(began).Seconds(), nil
}

// changeMetadataDuring returns the rate of a load, and how long each change of a topic's setting took meanwhile.
func (s *subject) changeMetadataDuring(ctx context.Context, load diskLoad) (rate float64, changes []time.Duration, err error) {
	done := make(chan error, 1)
	go func() {
		var err error
		rate, err = load.run(ctx, s)
		done <- err
	}()
	for tick := time.Tick(100 * time.Millisecond); err == nil && (len(done) == 0 || changes == nil); <-tick {
		began := time.Now()
		setting := kadm.AlterConfig{Name: "retention.ms", Value: new(fmt.Sprint(began.UnixMilli()))}
		var results kadm.AlterConfigsResponses
		if results, err = s.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{setting}, "disk"); err == nil {
			err = results[0].Err
		}
		changes = append(changes, time.Since(began))
	}
	err = errors.Join(err, <-done)
	return rate, changes, err
}
