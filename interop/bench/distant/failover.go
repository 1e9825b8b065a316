package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/cluster"
)

// failover kills the leader of a partition under load, and waits for the acknowledgement of a record that was sent later.
func (b *bench) failover(ctx context.Context) (string, error) {
	s := startStore()
	defer s.Close()
	c, err := b.startCluster(ctx, s)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if err := createTopic(ctx, 1, c.Addrs()...); err != nil {
		return "", err
	}
	leader, err := firstLeader(ctx, c)
	if err != nil {
		return "", err
	}

	writing, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	var killed time.Time
	var pause time.Duration
	kill := time.AfterFunc(*beforeKill, func() {
		mu.Lock()
		defer mu.Unlock()
		if *trace {
			log.Println("killing node", leader.ID)
		}
		_ = leader.Kill()
		killed = time.Now()
	})
	defer kill.Stop()
	err = produce(writing, c.Addrs(), pacedRate, math.MaxInt, func(r *kgo.Record) {
		mu.Lock()
		defer mu.Unlock()
		if pause == 0 && !killed.IsZero() && r.Timestamp.After(killed) {
			pause = time.Since(killed)
			stop()
		}
	})
	if err != nil {
		return "", err
	}
	mu.Lock()
	defer mu.Unlock()
	return fmt.Sprintf("%d | | | |", pause.Milliseconds()), ctx.Err()
}

// firstLeader returns the leader of partition 0.
func firstLeader(ctx context.Context, c *cluster.Cluster) (*cluster.Node, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Nodes {
		if n.ID == topics[name].Partitions[0].Leader {
			return n, nil
		}
	}
	return nil, fmt.Errorf("the topic has no leader: %+v", topics[name])
}
