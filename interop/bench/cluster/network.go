package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/cluster"
)

const (
	// cutTime is how long a fault lasts at least. It goes on until every client is served again.
	cutTime = 15 * time.Second
	// outageTime is how long all links are broken, or those of the clients.
	outageTime = 30 * time.Second
)

// networkBench measures the longest pause of each client while packets are dropped.
type networkBench struct {
	*subject
	network *cluster.Network
	clients []writer
}

// onNetwork runs this program again in namespaces of its own, which needs root, and calls measure there.
func onNetwork(ctx context.Context, env driver.Env, measure func(context.Context, driver.Env, *cluster.Network) error) error {
	if !cluster.IsIsolated() {
		child := cluster.Isolated(ctx, os.Args[1:]...)
		child.Env = append(child.Env, "INTEROP_BINARY="+env.Binary)
		child.Stdout, child.Stderr = os.Stdout, os.Stderr
		return child.Run()
	}
	network, err := cluster.NewNetwork(3)
	if err != nil {
		return err
	}
	return measure(ctx, env, network)
}

func measureNetworkFaults(ctx context.Context, env driver.Env, network *cluster.Network) error {
	selected, err := regexp.Compile(*faults)
	if err != nil {
		return err
	}
	store := distantstore.Start(*delay, false)
	defer store.Close()
	url, err := network.ServeStore(store, distantstore.Bucket)
	if err := errors.Join(err, distantstore.AdmitNodes(env.Dir)); err != nil {
		return err
	}
	s, err := newSubject(ctx, env, url, cluster.Options{Embedded: true, Network: network})
	defer s.close()
	if err != nil {
		return err
	}
	defer s.traceLogs()
	if err := s.start(ctx); err != nil {
		return err
	}
	b := &networkBench{subject: s, network: network}
	if b.clients, err = s.networkClients(ctx, env); err != nil {
		return err
	}
	for _, client := range b.clients {
		defer client.close()
	}
	for round := range *rounds {
		if err := b.runRound(ctx, selected, int32(round)); err != nil {
			return err
		}
	}
	return nil
}

// runRound cuts off etcd's leader in the first of three rounds, and a follower in the others.
func (b *networkBench) runRound(ctx context.Context, selected *regexp.Regexp, round int32) error {
	for _, fault := range []cluster.Fault{
		cluster.Vanished, cluster.WithoutPeers, cluster.CannotSend, cluster.CannotReceive, cluster.OneLink, cluster.OneFlightLink,
		cluster.WithoutEtcd, cluster.WithoutStore,
	} {
		if !selected.MatchString(fault.Name) {
			continue
		}
		leader, err := b.etcdLeader(ctx)
		if err != nil {
			return err
		}
		node := (leader.Node-1+round)%3 + 1
		if err := b.measure(fault.Name, 0, func() error { return b.cut(fault, node, cutTime) }); err != nil {
			return err
		}
		if err := b.measure("the node returns", 0, func() error { return b.heal(ctx) }); err != nil {
			return err
		}
	}
	for _, outage := range []struct {
		name      string
		uncounted time.Duration
		run       func() error
	}{
		{cluster.AllLinks.Name, outageTime, func() error { return errors.Join(b.cut(cluster.AllLinks, 1, outageTime), b.heal(ctx)) }},
		{cluster.WithoutClients.Name, outageTime, func() error { return errors.Join(b.cut(cluster.WithoutClients, 1, outageTime), b.heal(ctx)) }},
		{"all are stopped", 0, func() error { return b.stopAll(ctx) }},
		{"all are killed", 0, func() error { return b.killAll(ctx) }},
	} {
		if !selected.MatchString(outage.name) {
			continue
		}
		if err := b.measure(outage.name, outage.uncounted, outage.run); err != nil {
			return err
		}
	}
	return nil
}

func (b *networkBench) measure(name string, uncounted time.Duration, fault func() error) error {
	longest, err := longestWrites(b.clients, func() error {
		if *trace {
			log.Println("fault:", name)
		}
		return fault()
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	row := name
	for i, client := range b.clients {
		seconds := max(longest[i]-uncounted, 0).Seconds()
		figure.Add(name, client.name, seconds)
		row += fmt.Sprintf(" | %s %.1f", client.name, seconds)
	}
	fmt.Println(row)
	return nil
}

func (b *networkBench) cut(fault cluster.Fault, node int32, length time.Duration) error {
	if err := b.network.Cut(fault, node); err != nil {
		return err
	}
	time.Sleep(length)
	return nil
}

// heal returns once every node leads partitions and buckets again.
func (b *networkBench) heal(ctx context.Context) error {
	if err := b.network.Heal(); err != nil {
		return err
	}
	if err := b.AwaitHealthy(ctx); err != nil {
		return err
	}
	_, err := b.roles(ctx)
	return err
}

// stopAll is killAll with SIGTERM.
func (s *subject) stopAll(ctx context.Context) error {
	var stopping errgroup.Group
	for _, n := range s.Nodes {
		stopping.Go(func() error { return n.Stop(ctx) })
	}
	if err := stopping.Wait(); err != nil {
		return err
	}
	s.traceLogs()
	return s.killAll(ctx)
}
