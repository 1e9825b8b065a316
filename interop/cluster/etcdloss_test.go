package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/docsteps"
)

func TestTheClusterLostEtcd(t *testing.T) {
	blocks, err := docsteps.Blocks(filepath.Join(install.Root(), "docs", "when-it-breaks", "recovery.md"), "## The cluster lost etcd")
	require.NoError(t, err)
	require.Len(t, blocks, 3)
	for way, commands := range map[string]string{"backup": blocks[0], "no backup": blocks[1], "snapshot of etcd": ""} {
		t.Run(way, func(t *testing.T) {
			f := prepare(t, Options{}).startAll()
			backup, etcd, stale := filepath.Join(t.TempDir(), "backup"), f.etcdClient(), f.Nodes[2]
			manual := func(block string) string {
				out, err := docsteps.Run(f.ctx, block, program,
					"BACKUP="+backup, "DATA_DIR="+stale.DataDir(), "META_URL="+f.MetaURL, "TIDEMARK_SERVER="+stale.Addr())
				f.must(err)
				return out
			}
			f.cli("", "topic", "create", "old", "--partitions=1", "--replicas=3", "--config", "min.insync.replicas=2")
			f.cli("a\n", "produce", "old")
			f.cli("", "backup", backup, "--meta-url", f.MetaURL)
			snapshot, err := etcd.Get(f.ctx, "/", clientv3.WithPrefix())
			f.must(err)

			f.cli("", "topic", "create", "new", "--partitions=3", "--replicas=1")
			for p := range 3 {
				f.cli(fmt.Sprintln(p), "produce", "new", "-p", fmt.Sprint(p))
			}
			f.must(stale.Stop(f.ctx))
			f.cli("b\n", "produce", "old")
			for _, n := range f.Nodes[:2] {
				f.must(n.Stop(f.ctx))
			}
			_, err = etcd.Delete(f.ctx, "/", clientv3.WithPrefix())
			f.must(err)

			if commands != "" {
				manual(commands)
			}
			for _, pair := range snapshot.Kvs {
				if commands == "" && pair.Lease == 0 {
					_, err := etcd.Put(f.ctx, string(pair.Key), string(pair.Value))
					f.must(err)
				}
			}
			f.must(stale.Start(f.ctx)) // the node that lacks a record comes first
			f.must(f.Start(f.ctx, f.Nodes[:2]...))
			f.eventually("the cluster is healthy", func() bool { return healthy.MatchString(manual(blocks[2])) })
			f.cli("c\n", "produce", "old")
			require.Equal(t, "a\nb\nc\n", f.cli("", "consume", "old", "--from=start", "-e"))
			for p := range 3 {
				require.Equal(t, fmt.Sprintln(p), f.cli("", "consume", "new", "--from=start", "-e", "-p", fmt.Sprint(p)))
			}
		})
	}
}

var healthy = regexp.MustCompile(`(?m)^healthy`)

func TestNoNodeCallsTheClusterHealthyWhileATableIsOffline(t *testing.T) {
	store := t.TempDir()
	f := prepare(t, Options{Args: []string{"--store", "file://" + store, "--store.shared=true"}}).startAll()
	f.writeRows(f.Nodes[0].Server, "rows", "id,v\n1,2\n", "--create", "--primary-key=id")
	for _, n := range f.Nodes { // takes a snapshot of the rows
		f.must(n.Stop(f.ctx))
	}
	away := t.TempDir()
	moveRows := func(from, to string) { // the snapshot, and the changelog's first object
		for _, name := range []string{"kv", "00000000"} {
			f.must(os.Rename(filepath.Join(from, name), filepath.Join(to, name)))
		}
	}
	moveRows(store, away)
	for _, n := range f.Nodes {
		f.must(n.Start(f.ctx))
	}
	f.eventually("the failure is in the metadata", func() bool {
		ctx, cancel := context.WithTimeout(f.ctx, 5*time.Second)
		defer cancel()
		_ = exec.CommandContext(ctx, program, "read", "rows", "--flight", f.Nodes[0].FlightAddr()).Run() // fails to open the idle table
		return strings.Contains(f.cli("", "meta", "dump", "--meta-url", f.MetaURL), "cluster/offline-buckets/")
	})
	for _, n := range f.Nodes {
		_, err := n.Await(f.ctx, func(s *clusterstatus.Status) bool { return s.OfflineBuckets > 0 && !s.Healthy() })
		f.must(err)
	}
	for _, n := range f.Nodes { // no node remembers the failure, and nobody reads the table
		f.must(n.Stop(f.ctx))
	}
	for _, n := range f.Nodes {
		f.must(n.Start(f.ctx))
	}
	status, err := f.Nodes[0].Await(f.ctx, func(s *clusterstatus.Status) bool {
		return !slices.ContainsFunc(s.Nodes, func(n clusterstatus.Node) bool { return !n.Active() })
	})
	f.must(err)
	require.Positive(t, status.OfflineBuckets)
	moveRows(away, store)
	f.must(f.AwaitHealthy(f.ctx))
}
