package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/cluster"
)

var withoutDisks = []string{"--topic-default", "tidemark.storage=object", "--group.initial.rebalance.delay.ms=0s"}

// copier reads a topic and writes each record back to it in a transaction, with its offset. So each transaction waits for the last.
type copier struct{ *kgo.GroupTransactSession }

func newCopier(ctx context.Context, transactionalID string, addrs ...string) (copier, error) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addrs...), kgo.TransactionalID(transactionalID), kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(name), kgo.DefaultProduceTopic(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.RequestRetries(1000))
	if err != nil {
		return copier{}, err
	}
	c := copier{session}
	if _, err = kadm.NewClient(c.Client()).CreateTopic(ctx, 1, -1, nil, name); err == nil {
		err = c.write(ctx)
	}
	if err == nil {
		err = c.cycle(ctx) // joins the group
	}
	if err != nil {
		c.Close()
	}
	return c, err
}

func (c copier) cycle(ctx context.Context) error {
	for c.PollFetches(ctx).NumRecords() == 0 {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return c.write(ctx)
}

func (c copier) write(ctx context.Context) error {
	if err := c.Begin(); err != nil {
		return err
	}
	produced := c.ProduceSync(ctx, &kgo.Record{Value: make([]byte, recordBytes)}).FirstErr()
	_, err := c.End(ctx, produced == nil) // after an abort the record is read again
	return err
}

// transactions measures whole cycles: from one record's arrival until its copy is committed and has arrived.
func (b *bench) transactions(ctx context.Context) (string, error) {
	s := startStore()
	defer s.Close()
	node, err := b.startNode(ctx, s, withoutDisks...)
	if err != nil {
		return "", err
	}
	defer func() { _ = node.Kill() }()
	c, err := newCopier(ctx, name, node.Addr())
	if err != nil {
		return "", err
	}
	defer c.Close()
	var cycles []time.Duration
	began, before := time.Now(), s.Since(distantstore.Requests{})
	for len(cycles) < 20 {
		start := time.Now()
		if err := c.cycle(ctx); err != nil {
			return "", err
		}
		cycles = append(cycles, time.Since(start))
	}
	slices.Sort(cycles)
	puts := float64(s.Since(before).Puts) / time.Since(began).Seconds()
	return fmt.Sprintf("%d | %d | | %.1f |", cycles[len(cycles)/2].Milliseconds(), slices.Max(cycles).Milliseconds(), puts), nil
}

// coordinatorFailover kills the node that coordinates a group and its transactions, and waits for two more cycles, so that one of
// them has committed. The internal topics have their default 50 partitions.
func (b *bench) coordinatorFailover(ctx context.Context) (string, error) {
	s := startStore()
	defer s.Close()
	nodes, err := b.startCluster(ctx, s, withoutDisks...)
	if err != nil {
		return "", err
	}
	defer nodes.Close()
	c, victim, err := copierOnOneNode(ctx, nodes)
	if err != nil {
		return "", err
	}
	defer c.Close()
	for began := time.Now(); time.Since(began) < *beforeKill; {
		if err := c.cycle(ctx); err != nil {
			return "", err
		}
	}
	if err := victim.Kill(); err != nil {
		return "", err
	}
	killed := time.Now()
	for range 2 {
		if err := c.cycle(ctx); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d | | | |", time.Since(killed).Milliseconds()), nil
}

// copierOnOneNode returns a copier whose group and transactions have the same coordinator, and that node.
func copierOnOneNode(ctx context.Context, nodes *cluster.Cluster) (copier, *cluster.Node, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes.Addrs()...))
	if err != nil {
		return copier{}, nil, err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	for i := 0; ctx.Err() == nil; i++ {
		id := fmt.Sprint(name, i)
		group, txn := admin.FindGroupCoordinators(ctx, name)[name], admin.FindTxnCoordinators(ctx, id)[id]
		for _, n := range nodes.Nodes {
			if group.Err == nil && txn.Err == nil && n.ID == group.NodeID && n.ID == txn.NodeID {
				c, err := newCopier(ctx, id, nodes.Addrs()...)
				return c, n, err
			}
		}
	}
	return copier{}, nil, ctx.Err()
}
