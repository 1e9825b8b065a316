package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cluster/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

// subject is a cluster with the default timeouts, and with the topics "disk" and "object".
type subject struct {
	*cluster.Cluster
	system
	name  string
	admin *kadm.Client
}

// newSubject returns a cluster that is not started. The caller closes it, even after an error.
func newSubject(ctx context.Context, in server.Install, dir string, embedded bool) (s *subject, err error) {
	s = &subject{Cluster: &cluster.Cluster{}, name: "outside"}
	if embedded {
		s.name = "embedded"
	}
	program, err := server.BuildTidemark(in, dir)
	if err != nil {
		return s, err
	}
	dir = filepath.Join(dir, s.name)
	objects := filepath.Join(dir, "objects")
	if err := os.MkdirAll(objects, 0o700); err != nil {
		return s, err
	}
	s.Cluster, err = cluster.New(ctx, cluster.Options{Install: in, Binary: program, Dir: dir, Embedded: embedded, Args: []string{
		"--store", "file://" + objects, "--store.shared", "--leader.imbalance.check.interval.seconds=2",
	}})
	return s, err
}

func (s *subject) start(ctx context.Context) error {
	if err := s.Start(ctx, s.Nodes...); err != nil {
		return err
	}
	s.system = system{s.Nodes[0].Server, s.Nodes[1].Server, s.Nodes[2].Server}
	client, err := s.client("")
	if err != nil {
		return err
	}
	s.admin = kadm.NewClient(client)
	_, diskErr := s.admin.CreateTopic(ctx, partitions, 3, nil, "disk")
	_, objectErr := s.admin.CreateTopic(ctx, partitions, -1, map[string]*string{"tidemark.storage": new("object")}, "object")
	return errors.Join(diskErr, objectErr)
}

func (s *subject) close() {
	if s.admin != nil {
		s.admin.Close()
	}
	s.Close()
}

// etcdLeader returns the voter that leads the embedded etcd, or one with the id 0.
func (s *subject) etcdLeader(ctx context.Context) (leader clusterstatus.Voter, err error) {
	client, err := s.client("")
	if err != nil {
		return leader, err
	}
	defer client.Close()
	quorum, err := clusterstatus.FetchQuorum(ctx, client)
	if quorum == nil {
		return leader, err
	}
	for _, v := range quorum.Voters {
		if v.State == clusterstatus.Leader {
			return v, nil
		}
	}
	return leader, errors.New("etcd has no leader")
}

// roles waits until every node leads partitions and buckets, and then names what else each does.
func (s *subject) roles(ctx context.Context) (map[string]*cluster.Node, error) {
	idle := func(n clusterstatus.Node) bool { return n.Leaders == 0 || n.Buckets == 0 }
	status, err := s.Nodes[0].Await(ctx, func(s *clusterstatus.Status) bool { return s.Healthy() && !slices.ContainsFunc(s.Nodes, idle) })
	if err != nil {
		return nil, err
	}
	leader, err := s.etcdLeader(ctx)
	roles := map[string]*cluster.Node{}
	for _, n := range s.Nodes {
		role := "another node"
		switch {
		case n.ID == leader.Node && n.ID == status.Controller:
			role = "etcd's leader and the controller"
		case n.ID == leader.Node:
			role = "etcd's leader"
		case n.ID == status.Controller:
			role = "the controller"
		}
		roles[s.name+" | "+role] = n
	}
	return roles, err
}

// pauses are those of writes to the two topics, one for each kill.
type pauses struct{ disk, object []time.Duration }

// killOne kills the node whose role has been measured least, and starts it again. It then restarts that node in order.
func (s *subject) killOne(ctx context.Context, measured map[string]pauses) error {
	roles, err := s.roles(ctx)
	if err != nil {
		return err
	}
	role := slices.MinFunc(slices.Sorted(maps.Keys(roles)), func(a, b string) int { return len(measured[a].disk) - len(measured[b].disk) })
	n := roles[role]
	if err := s.measurePause(ctx, measured, role, n.Kill); err != nil {
		return err
	}
	if err := s.Start(ctx, n); err != nil {
		return err
	}
	return s.measurePause(ctx, measured, s.name+" | SIGTERM and a start", func() error {
		if err := n.Stop(ctx); err != nil {
			return err
		}
		return s.Start(ctx, n)
	})
}

func (s *subject) measurePause(ctx context.Context, measured map[string]pauses, row string, fault func() error) error {
	disk, err := s.client("disk")
	if err != nil {
		return err
	}
	defer disk.Close()
	object, err := s.client("object")
	if err != nil {
		return err
	}
	defer object.Close()
	var diskPause time.Duration
	objectPause, err := pause(ctx, object, func() (err error) {
		diskPause, err = pause(ctx, disk, fault)
		return err
	})
	measured[row] = pauses{append(measured[row].disk, diskPause), append(measured[row].object, objectPause)}
	return err
}

// compareFailover kills nodes of two clusters in turn, so that both see the same load on the machine.
func compareFailover(ctx context.Context, in server.Install, dir string) error {
	outside, err := newSubject(ctx, in, dir, false)
	defer outside.close()
	if err != nil {
		return err
	}
	embedded, err := newSubject(ctx, in, dir, true)
	defer embedded.close()
	if err != nil {
		return err
	}
	if err := errors.Join(outside.start(ctx), embedded.start(ctx)); err != nil {
		return err
	}
	measured := map[string]pauses{}
	for range *rounds {
		for _, s := range []*subject{outside, embedded, embedded} { // the second has twice the roles
			if err := s.killOne(ctx, measured); err != nil {
				return err
			}
		}
	}
	fmt.Println("| etcd | killed | kills | disk topic, s | object topic, s |\n|---|---|---:|---:|---:|")
	for _, role := range slices.Sorted(maps.Keys(measured)) {
		p := measured[role]
		fmt.Printf("| %s | %d | %s | %s |\n", role, len(p.disk), spread(p.disk), spread(p.object))
	}
	return nil
}

// spread formats the median and the range in seconds.
func spread(d []time.Duration) string {
	slices.Sort(d)
	median := (d[len(d)/2] + d[(len(d)-1)/2]) / 2
	return fmt.Sprintf("%.1f (%.1f – %.1f)", median.Seconds(), d[0].Seconds(), d[len(d)-1].Seconds())
}
