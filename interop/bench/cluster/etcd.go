package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/cluster"
)

// subject is a cluster with the default timeouts, and with the topics "disk" and "object".
type subject struct {
	*cluster.Cluster
	system
	name  string
	admin *kadm.Client
}

// newSubject returns a cluster that is not started. Without a store's URL it uses a directory. The caller closes it, even after an error.
func newSubject(ctx context.Context, env driver.Env, store string, o cluster.Options) (s *subject, err error) {
	s = &subject{Cluster: &cluster.Cluster{}, name: "outside"}
	if o.Embedded {
		s.name = "embedded"
	}
	dir := filepath.Join(env.Dir, s.name)
	objects := filepath.Join(dir, "objects")
	if err := os.MkdirAll(objects, 0o700); err != nil {
		return s, err
	}
	o.Install, o.Binary, o.Dir = env.Install, env.Binary, dir
	o.Args = []string{"--store", cmp.Or(store, "file://"+objects), "--store.shared", "--leader.imbalance.check.interval.seconds=2"}
	s.Cluster, err = cluster.New(ctx, o)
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
		roles[role] = n
	}
	return roles, err
}
