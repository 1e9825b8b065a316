package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/bench/figure"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

// compareGroups measures how long a consumer with librdkafka's defaults stalls when its coordinator's machine vanishes.
func compareGroups(ctx context.Context, env driver.Env, network *cluster.Network) error {
	s, err := newSubject(ctx, env, "", cluster.Options{Embedded: true, Network: network})
	if err == nil {
		err = s.start(ctx)
	}
	if err == nil {
		err = s.measureGroup(ctx, env, network, "Tidemark")
	}
	s.close()
	if err != nil || !*withKafka {
		return err
	}
	nodes, err := server.StartKafkaClusterOn(ctx, env.Install, env.Dir, network.Machine(1), network.Machine(2), network.Machine(3))
	if err == nil {
		err = system(nodes).measureGroup(ctx, env, network, "Apache Kafka")
	}
	for _, n := range nodes {
		_ = n.Kill() // it may not have started
	}
	return err
}

func (s system) measureGroup(ctx context.Context, env driver.Env, network *cluster.Network, name string) error {
	client, err := s.client("")
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, partitions, 3, nil, "group"); err != nil {
		return err
	}
	member, err := pythonClient(env, "librdkafka-defaults", []string{s[0].Addr(), s[1].Addr(), s[2].Addr()})
	if err != nil {
		return err
	}
	defer member.close()
	longest, err := longestWrites([]writer{member}, func() error {
		coordinator := admin.FindGroupCoordinators(ctx, "pauses")["pauses"]
		if coordinator.Err != nil {
			return coordinator.Err
		}
		err := network.Cut(cluster.Vanished, coordinator.NodeID)
		time.Sleep(time.Minute) // the member's session must have time to end
		return err
	})
	if err := errors.Join(err, network.Heal()); err != nil {
		return err
	}
	figure.Add("stall, s", name, longest[0].Seconds())
	fmt.Printf("%s | %.0f s\n", name, longest[0].Seconds())
	return nil
}
