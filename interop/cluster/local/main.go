// Command local runs SeaweedFS and three Tidemark nodes with embedded etcd on loopback until it is interrupted. Their data is temporary.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

func main() {
	storage := flag.String("storage", "disk", "where topics are kept: disk or object")
	flag.Parse()
	if err := run(*storage); err != nil {
		log.Fatal(err)
	}
}

func run(storage string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	in, err := server.Located()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "tidemark-cluster-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	c, err := cluster.Start(ctx, cluster.Options{
		Install: in, Binary: filepath.Join(in.Root(), "bin", "tidemark"), Dir: dir, Store: true, Racks: true, Embedded: true,
		Args: []string{"--topic-default", "tidemark.storage=" + storage, fmt.Sprint("--diskless=", storage == "object")},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, n := range c.Nodes {
		fmt.Printf("node %d  pid %d  kafka %s  flight %s  http://%s\n", n.ID, n.PID(), n.Addr(), n.FlightAddr(), n.HTTPAddr())
	}
	fmt.Printf("\n  export TIDEMARK_SERVER=%s TIDEMARK_FLIGHT=%s\n  bin/tidemark cluster\n\n", strings.Join(c.Addrs(), ","), c.Nodes[0].FlightAddr())
	wipe := storage == "object"
	if wipe {
		fmt.Println("A node that you kill is restarted after 15 s, with an empty disk. Kill one at a time: etcd runs in the nodes.")
	} else {
		fmt.Println("A node that you kill is restarted after 15 s.")
	}
	fmt.Println("Ctrl-C stops the cluster and deletes its data.")
	var all sync.WaitGroup
	for _, n := range c.Nodes {
		all.Go(func() { supervise(ctx, n, wipe) })
	}
	all.Wait()
	return nil
}

func supervise(ctx context.Context, n *cluster.Node, wipe bool) {
	for {
		_, _ = n.Wait(ctx)
		select {
		case <-ctx.Done():
			return
		case <-time.After(15 * time.Second):
		}
		if wipe {
			if err := os.RemoveAll(n.DataDir()); err != nil {
				log.Print(err)
				return
			}
		}
		if err := n.Launch(); err != nil {
			log.Print(err)
			return
		}
		fmt.Printf("node %d  pid %d\n", n.ID, n.PID())
	}
}
