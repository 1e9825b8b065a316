package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

const (
	restartFault = "SIGTERM and a start"
	killAllFault = "all killed for a second"
)

// pauses measures the longest writes to one cluster, by fault.
type pauses struct {
	writers  []writer
	measured map[string][][]time.Duration // for each time, those of all writers
}

func (p *pauses) measure(name string, fault func() error) error {
	longest, err := longestWrites(p.writers, func() error {
		if *trace {
			log.Println("fault:", name)
		}
		return fault()
	})
	p.measured[name] = append(p.measured[name], longest)
	return err
}

func (p *pauses) print(system string) {
	targets := []string{"disk", "object", "table"} // of the writers
	for _, fault := range slices.Sorted(maps.Keys(p.measured)) {
		anyRole, _, _ := strings.Cut(fault, " of ")
		cells := make([]string, len(targets))
		for i := range p.writers {
			var times []time.Duration
			for _, longest := range p.measured[fault] {
				times = append(times, longest[i])
				figure.Add(anyRole, system+", "+targets[i], longest[i].Seconds())
			}
			cells[i] = spread(times)
		}
		fmt.Printf("| %s | %s | %d | %s |\n", system, fault, len(p.measured[fault]), strings.Join(cells, " | "))
	}
}

// spread formats the median and the range in seconds.
func spread(d []time.Duration) string {
	slices.Sort(d)
	median := (d[len(d)/2] + d[(len(d)-1)/2]) / 2
	return fmt.Sprintf("%.2f (%.2f – %.2f)", median.Seconds(), d[0].Seconds(), d[len(d)-1].Seconds())
}

// compareFailover measures one cluster after another.
func compareFailover(ctx context.Context, env driver.Env) error {
	if err := distantstore.AdmitNodes(env.Dir); err != nil {
		return err
	}
	fmt.Println("| cluster | fault | times | disk topic, s | object topic, s | table, s |\n|---|---|---:|---:|---:|---:|")
	if err := tidemarkFailover(ctx, env, !*outside); err != nil {
		return err
	}
	if !*withKafka {
		return nil
	}
	return kafkaFailover(ctx, env)
}

func tidemarkFailover(ctx context.Context, env driver.Env, embedded bool) error {
	store := distantstore.Start(*delay, *trace)
	defer store.Close()
	s, err := newSubject(ctx, env, store.StoreURL(), cluster.Options{Embedded: embedded})
	defer s.close()
	if err != nil {
		return err
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	disk, diskErr := s.topicWriter(ctx, "disk")
	object, objectErr := s.topicWriter(ctx, "object")
	table, tableErr := s.tableWriter(ctx)
	if err := errors.Join(diskErr, objectErr, tableErr); err != nil {
		return err
	}
	p := &pauses{writers: []writer{disk, object, table}, measured: map[string][][]time.Duration{}}
	for _, w := range p.writers {
		defer w.close()
	}
	kills := 2
	if embedded { // it has more roles
		kills = 3
	}
	for range *rounds {
		for range kills {
			if err := s.killOne(ctx, p); err != nil {
				return err
			}
		}
		if err := p.measure(killAllFault, func() error { return s.killAll(ctx) }); err != nil {
			return err
		}
	}
	p.print(s.name + " etcd")
	return nil
}

// killOne kills the node whose role has been measured least, and starts it again. It then restarts that node in order.
func (s *subject) killOne(ctx context.Context, p *pauses) error {
	roles, err := s.roles(ctx)
	if err != nil {
		return err
	}
	fault := func(role string) string { return "`kill -9` of " + role }
	role := slices.MinFunc(slices.Sorted(maps.Keys(roles)), func(a, b string) int { return len(p.measured[fault(a)]) - len(p.measured[fault(b)]) })
	n := roles[role]
	if err := p.measure(fault(role), n.Kill); err != nil {
		return err
	}
	s.traceLogs()
	if err := s.Start(ctx, n); err != nil {
		return err
	}
	if _, err := s.roles(ctx); err != nil {
		return err
	}
	defer s.traceLogs()
	return p.measure(restartFault, func() error {
		if err := n.Stop(ctx); err != nil {
			return err
		}
		s.traceLogs()
		if err := s.Start(ctx, n); err != nil {
			return err
		}
		_, err := s.roles(ctx) // its partitions and buckets have moved back
		return err
	})
}

func (s *subject) killAll(ctx context.Context) error {
	for _, n := range s.Nodes {
		if err := n.Kill(); err != nil {
			return err
		}
	}
	time.Sleep(time.Second)
	defer s.traceLogs()
	return s.Start(ctx, s.Nodes...)
}

func (s *subject) traceLogs() {
	if !*trace {
		return
	}
	for _, n := range s.Nodes {
		log.Printf("node %d:\n%s", n.ID, n.Output())
	}
}

// kafkaFailover measures each fault once, since a start takes long.
func kafkaFailover(ctx context.Context, env driver.Env) error {
	nodes, err := server.StartKafkaCluster(ctx, env.Install, env.Dir, 3)
	defer func() {
		for _, n := range nodes {
			_ = n.Kill()
		}
	}()
	if err != nil {
		return err
	}
	client, err := system(nodes).client("")
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, partitions, 3, nil, "disk"); err != nil {
		return err
	}
	disk, err := system(nodes).topicWriter(ctx, "disk")
	if err != nil {
		return err
	}
	defer disk.close()
	p := &pauses{writers: []writer{disk}, measured: map[string][][]time.Duration{}}
	err = p.measure(restartFault, func() error {
		if err := nodes[0].Stop(ctx); err != nil {
			return err
		}
		return nodes[0].Start(ctx)
	})
	if err != nil {
		return err
	}
	if err := p.measure("`kill -9` of a node", nodes[1].Kill); err != nil {
		return err
	}
	p.print("Apache Kafka")
	return nil
}
