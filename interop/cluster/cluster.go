// Package cluster runs several Tidemark processes on loopback with a real etcd and SeaweedFS, for tests, benchmarks and
// `make cluster`.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
)

// Options configure a [Cluster].
type Options struct {
	Install server.Install
	Binary  string // see server.BuildTidemark
	Dir     string // holds all data; it must exist
	// Store adds SeaweedFS. Its keys are put into this process's environment, which the nodes inherit.
	Store bool
	// Proxied puts a [Proxy] before each node's Kafka and Flight listeners, and between each node and etcd and the store.
	Proxied bool
	// Etcd lists the HOST:PORT of members that the caller runs, which are never proxied. Without any the cluster starts one.
	Etcd []string
	// Embedded runs etcd inside the nodes instead. MetaURL is then empty, and [Cluster.PartitionVoters] replaces a node's Etcd proxy.
	Embedded bool
	Args     []string // further flags of every node
	// Size is the number of nodes, by default three. The first three are the voters of an embedded etcd.
	Size int32
	// Racks puts the nodes into the racks zone-1 to zone-3 in turn.
	Racks bool
	// FlightProtocol has the same meaning as in [server.TidemarkOptions].
	FlightProtocol string
	// Postgres gives each node a listener for PostgreSQL clients.
	Postgres bool
	// Network gives each node a machine of its own. It needs Embedded, and excludes Store, Proxied and Postgres.
	Network *Network
}

// Node is one process of a cluster.
type Node struct {
	*server.Server
	ID           int32
	PostgresAddr string // empty without Options.Postgres
	// The proxies are nil unless the cluster is proxied.
	Listener, Flight, Etcd, Store *Proxy
}

// Cluster is nodes and the services that they need. Its methods are for one goroutine.
type Cluster struct {
	Nodes             []*Node
	Store             *server.Server // nil without Options.Store
	MetaURL, StoreURL string
	voters            []*voter
	credentials       []etcd.Credentials // of each node, for the embedded etcd
	closers           []func()
}

// Start returns a cluster that is running and healthy, which the caller closes. After an error nothing is left running.
func Start(ctx context.Context, o Options) (*Cluster, error) {
	c, err := New(ctx, o)
	if err == nil {
		err = c.Start(ctx, c.Nodes...)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// New starts etcd and the store, and prepares the nodes. The caller closes the cluster, even after an error.
func New(ctx context.Context, o Options) (*Cluster, error) {
	c := &Cluster{}
	o.Size = cmp.Or(o.Size, 3)
	members := strings.Join(o.Etcd, ",")
	switch {
	case o.Embedded:
		if err := c.prepareVoters(o); err != nil {
			return c, err
		}
	case members == "":
		etcd, err := etcdserver.Start(filepath.Join(o.Dir, "etcd"))
		if err != nil {
			return c, err
		}
		c.closers = append(c.closers, etcd.Close)
		members = etcd.Addr()
	}
	if !o.Embedded {
		c.MetaURL = metaURL(members)
	}
	if o.Store {
		if err := c.startStore(ctx, o); err != nil {
			return c, err
		}
	}
	for id := int32(1); id <= o.Size; id++ {
		if err := c.addNode(o, id, members); err != nil {
			return c, err
		}
	}
	return c, nil
}

func metaURL(addr string) string { return "etcd://" + addr + "/local" }

func (c *Cluster) startStore(ctx context.Context, o Options) error {
	store, err := server.NewS3(o.Install, o.Dir)
	if err != nil {
		return err
	}
	if err := store.Start(ctx); err != nil {
		return err
	}
	c.Store, c.closers = store, append(c.closers, func() { _ = store.Kill() })
	c.StoreURL, err = server.MakeSeaweedBucket(ctx, store.Addr(), "tidemark")
	user := server.SeaweedClient()
	return errors.Join(err, os.Setenv("AWS_ACCESS_KEY_ID", user.AccessKey), os.Setenv("AWS_SECRET_ACCESS_KEY", user.SecretKey),
		os.Setenv("AWS_REGION", "us-east-1"), os.Setenv("AWS_EC2_METADATA_DISABLED", "true"))
}

func (c *Cluster) addNode(o Options, id int32, etcd string) (err error) {
	n := &Node{ID: id}
	args := append([]string{"--node.id", fmt.Sprint(id)}, o.Args...)
	if o.Postgres {
		if n.PostgresAddr, err = server.FreeAddr(); err != nil {
			return err
		}
		args = append(args, "--postgres-listen", n.PostgresAddr)
	}
	if o.Racks {
		args = append(args, "--broker.rack", fmt.Sprint("zone-", (id-1)%3+1))
	}
	if o.Proxied {
		for _, p := range []**Proxy{&n.Listener, &n.Flight, &n.Etcd, &n.Store} {
			if *p, err = newProxy(); err != nil {
				return err
			}
			c.closers = append(c.closers, (*p).close)
		}
		args = append(args, "--kafka-advertise", n.Listener.addr(), "--flight-advertise", n.Flight.addr())
	}
	if o.Proxied && len(o.Etcd) == 0 && !o.Embedded {
		go n.Etcd.serve(etcd)
		etcd = n.Etcd.addr()
	}
	if o.Store {
		store := c.StoreURL
		if o.Proxied {
			go n.Store.serve(c.Store.Addr())
			store = strings.Replace(store, url.QueryEscape(c.Store.Addr()), url.QueryEscape(n.Store.addr()), 1)
		}
		args = append([]string{"--store", store}, args...)
	}
	if o.Embedded {
		args = append(args, c.voterFlags(id)...)
	} else {
		args = append(args, "--meta-url", metaURL(etcd))
	}
	options := server.TidemarkOptions{
		Dir: filepath.Join(o.Dir, fmt.Sprint("node", id)), Binary: o.Binary, Args: args,
		FlightProtocol: o.FlightProtocol,
	}
	if o.Network != nil {
		options.Machine = o.Network.Machine(id)
		options.Args = append(options.Args, "--insecure-listen")
	}
	n.Server, err = server.NewTidemark(options)
	if err != nil {
		return err
	}
	if o.Proxied {
		go n.Listener.serve(n.Addr())
		go n.Flight.serve(n.FlightAddr())
	}
	c.Nodes, c.closers = append(c.Nodes, n), append(c.closers, func() { _ = n.Kill() })
	return nil
}

// Start starts nodes and waits until the cluster is healthy.
func (c *Cluster) Start(ctx context.Context, nodes ...*Node) error {
	for _, n := range nodes {
		if err := n.Launch(); err != nil {
			return err
		}
	}
	return c.AwaitHealthy(ctx)
}

// Addrs returns the nodes' Kafka addresses.
func (c *Cluster) Addrs() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

// AwaitHealthy waits until every node has started, and says that all are active, all replicas are in sync and all buckets are served.
func (c *Cluster) AwaitHealthy(ctx context.Context) error {
	for _, n := range c.Nodes { // one that has exited says why
		if _, err := n.Await(ctx, func(*clusterstatus.Status) bool { return n.IsReady() }); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if _, err := n.Await(ctx, func(s *clusterstatus.Status) bool {
			return s.Healthy() && s.Reassigning == 0 && len(s.Nodes) == len(c.Nodes) &&
				!slices.ContainsFunc(s.Nodes, func(n clusterstatus.Node) bool { return !n.Active() })
		}); err != nil {
			return err
		}
	}
	return nil
}

// Await polls the node until its view of the cluster satisfies f.
func (n *Node) Await(ctx context.Context, f func(*clusterstatus.Status) bool) (*clusterstatus.Status, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for tick := time.Tick(50 * time.Millisecond); n.Alive() == nil; {
		s, err := clusterstatus.Fetch(ctx, client.SeedBrokers()[0])
		if s != nil && f(s) {
			return s, nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return nil, fmt.Errorf("node %d still reports %+v: %w", n.ID, s, cmp.Or(err, ctx.Err()))
		}
	}
	return nil, n.Alive()
}

// Close kills the nodes and stops the services.
func (c *Cluster) Close() {
	for _, f := range slices.Backward(c.closers) {
		f()
	}
}
