package main

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/proc"
	"github.com/tidemark-io/tidemark/interop/server"
)

// loadSubject is one node, or a cluster, that `bench loads` measures.
type loadSubject struct {
	*subject
	pids  []int
	close func()
}

// noRebalanceDelay lets a new group begin at once. The harness sets it for Kafka too.
const noRebalanceDelay = "group.initial.rebalance.delay.ms"

// startLoadSubject starts the nodes of a variant. The caller closes the result, even after an error.
func startLoadSubject(ctx context.Context, name string, nodes int, parent string) (*loadSubject, error) {
	s := &loadSubject{close: func() {}}
	v, err := describe(name)
	if err != nil {
		return s, err
	}
	if v.binary == "" && v.process != "kafka" {
		if v.binary, err = tidemarkBinary(parent); err != nil {
			return s, err
		}
	}
	dir, err := os.MkdirTemp(parent, v.process)
	if err != nil {
		return s, err
	}
	v = v.withConfigs(map[string]string{"file.delete.delay.ms": "0"})
	if nodes > 1 {
		s.subject = &subject{variant: v}
		return s, s.startCluster(ctx, nodes, dir)
	}
	v.settings = map[string]string{
		noRebalanceDelay:         "0",
		"log.cleaner.backoff.ms": "15000", "log.retention.check.interval.ms": "300000", // the defaults, instead of promptUpkeep
	}
	if s.subject, err = startWithTLS(ctx, v, dir); err != nil {
		return s, err
	}
	s.pids = []int{v.pid}
	s.close = func() { _ = v.server.Kill() }
	return s, nil
}

func (s *loadSubject) startCluster(ctx context.Context, size int, dir string) error {
	in, err := server.Installed()
	if err != nil {
		return err
	}
	var nodes []*server.Server
	if s.process == "kafka" {
		nodes, err = server.StartKafkaCluster(ctx, in, dir, size)
		s.close = func() {
			for _, n := range nodes {
				_ = n.Kill()
			}
		}
		if err != nil {
			return err
		}
	} else {
		c, err := cluster.Start(ctx, cluster.Options{
			Install: in, Binary: s.binary, Dir: dir, Embedded: true, Size: int32(size), Args: []string{"--" + noRebalanceDelay, "0"},
		})
		if err != nil {
			return err
		}
		s.close = c.Close
		for _, n := range c.Nodes {
			nodes = append(nodes, n.Server)
		}
	}
	s.addr = nodes[0].Addr()
	for _, n := range nodes {
		s.pids = append(s.pids, n.PID())
		if s.process == "kafka" {
			err = errors.Join(err, useReno(n.PID()))
		}
	}
	return errors.Join(err, await(ctx, "all brokers", func() (joined bool, err error) {
		err = administer(s.variant, func(admin *kadm.Client) error {
			brokers, err := admin.ListBrokers(ctx)
			joined = len(brokers) == size
			return err
		})
		return joined, err
	}))
}

// createTopic makes a topic with a replica on each node. It returns when the nodes have done what this topic and the deletion of the
// last one have left, but after a few seconds at the latest.
func (s *loadSubject) createTopic(ctx context.Context, topic string, partitions int) error {
	if err := createReplicatedTopic(ctx, s.variant, topic, partitions, len(s.pids)); err != nil {
		return err
	}
	if err := s.awaitLeaders(ctx, topic, partitions); err != nil {
		return err
	}
	const interval, idleShare, tries = 100 * time.Millisecond, 5, 30
	for range tries {
		used, err := s.usageDuring(func() error { return pause(ctx, interval) })
		if err != nil {
			return err
		}
		if used.cpu < interval/idleShare {
			break
		}
	}
	syscall.Sync()
	return nil
}

// awaitLeaders waits until every partition is served. Kafka answers the creation of a topic before that, and if it then refuses a
// producer's first batch and takes the second, Java's client repeats the first until its timeout.
func (s *loadSubject) awaitLeaders(ctx context.Context, topic string, partitions int) error {
	return await(ctx, "the leaders of "+topic, func() (areServed bool, err error) {
		err = administer(s.variant, func(admin *kadm.Client) error {
			ends, err := admin.ListEndOffsets(ctx, topic)
			areServed = err == nil && ends.Error() == nil && len(ends[topic]) == partitions
			return nil
		})
		return areServed, err
	})
}

// usage is what the nodes of a server have used during some time.
type usage struct {
	elapsed time.Duration
	cpu     time.Duration // without that of a JVM's compiler, which would end in a longer run
	wakeUps int64
	peak    int64 // resident bytes of the largest node
}

func (s *loadSubject) usageDuring(work func() error) (u usage, _ error) {
	wakeUpsBefore, wakeUpsErr := s.wakeUps()
	resetErr := proc.ResetPeak(s.pids...)
	compilers := proc.CompilerCPU(s.pids...)
	before, err := proc.CPU(s.pids...)
	if err := errors.Join(wakeUpsErr, resetErr, err); err != nil {
		return u, err
	}
	began := time.Now()
	if err := work(); err != nil {
		return u, err
	}
	u.elapsed = time.Since(began)
	after, err := proc.CPU(s.pids...)
	u.cpu = after - before
	for thread, used := range proc.CompilerCPU(s.pids...) {
		u.cpu -= used - compilers[thread]
	}
	wakeUps, wakeUpsErr := s.wakeUps()
	u.wakeUps = wakeUps - wakeUpsBefore
	for _, pid := range s.pids {
		memory, memoryErr := proc.MemoryOf(pid)
		u.peak = max(u.peak, memory.Peak)
		err = errors.Join(err, memoryErr)
	}
	return u, errors.Join(err, wakeUpsErr)
}

func (s *loadSubject) wakeUps() (sum int64, _ error) {
	for _, pid := range s.pids {
		activity, err := proc.ActivityOf(pid)
		if err != nil {
			return 0, err
		}
		sum += activity.WakeUps
	}
	return sum, nil
}
