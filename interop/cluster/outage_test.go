package cluster

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/server"
)

// startEtcdMembers starts three members, and returns their processes by their client addresses.
func startEtcdMembers(t *testing.T) map[string]*os.Process {
	var addrs [6]string
	for i := range addrs {
		var err error
		addrs[i], err = server.FreeAddr()
		require.NoError(t, err)
	}
	peers := fmt.Sprintf("m0=http://%s,m1=http://%s,m2=http://%s", addrs[3], addrs[4], addrs[5])
	self, err := os.Executable()
	require.NoError(t, err)
	members := map[string]*os.Process{}
	for i := range 3 {
		member := exec.Command(self)
		member.Dir = t.TempDir()
		member.Env = append(os.Environ(), fmt.Sprintf("%s=m%d %s %s %s", etcdMemberVariable, i, addrs[i], addrs[3+i], peers))
		_, err := member.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, member.Start())
		t.Cleanup(func() {
			_ = member.Process.Kill()
			_ = member.Wait()
		})
		members[addrs[i]] = member.Process
	}
	return members
}

func TestOutagesOfTheStoreAndFrozenMembersOfEtcdAreReportedAndLoseNothing(t *testing.T) {
	members := startEtcdMembers(t)
	w := startWorkloadWith(t, Options{Etcd: slices.Collect(maps.Keys(members))})

	for _, role := range []string{"etcd_server_is_leader 0", "etcd_server_is_leader 1"} {
		var frozen *os.Process
		require.Eventually(t, func() bool {
			for addr, process := range members {
				if strings.Contains(w.get("http://"+addr+"/metrics"), "\n"+role) {
					frozen = process
				}
			}
			return frozen != nil
		}, time.Minute, 100*time.Millisecond)
		w.must(frozen.Signal(syscall.SIGSTOP))
		began := time.Now()
		for i := range 6 { // more than there are nodes and members to take turns
			w.cli("", "cluster", "alter", "--config", fmt.Sprint("log.retention.ms=", began.UnixMilli()+int64(i)))
		}
		w.recovered(fmt.Sprintf("frozen member with %s; six changes took %s", role, time.Since(began)))
		w.must(frozen.Signal(syscall.SIGCONT))
	}

	status, err := w.Nodes[0].Await(w.ctx, (*clusterstatus.Status).Healthy)
	w.must(err)
	cut := w.Nodes[status.Controller-1]
	cut.Store.Cut("")
	_, err = cut.Await(w.ctx, func(s *clusterstatus.Status) bool {
		n := s.Nodes[cut.ID-1]
		return n.StoreUnreachable && n.Active() && n.Buckets+s.OfflineBuckets == 0
	})
	w.must(err)
	w.progress()
	w.must(w.tables.WaitAcks(w.ctx, 250))
	require.Contains(t, w.cli("", "cluster"), "1 node cannot reach the object store")
	require.Contains(t, w.get("http://"+cut.HTTPAddr()+"/readyz"), "cannot reach the object store")
	w.eventually("the node fails its health check", func() bool {
		return strings.Contains(w.get("http://"+cut.HTTPAddr()+"/healthz"), `"healthy":false`)
	})
	w.heal()
	w.recovered("one node cut off from the store")

	for _, n := range w.Nodes {
		n.Store.Cut("")
	}
	_, err = w.Nodes[0].Await(w.ctx, func(s *clusterstatus.Status) bool { return s.WithoutStore() == len(w.Nodes) })
	w.must(err)
	for end := time.Now().Add(outage(t)); time.Now().Before(end); {
		w.must(w.ledgers[0].WaitAcks(w.ctx, w.ledgers[0].Acks()+30))
	}
	dead := w.leader("disk")
	w.must(dead.Kill())
	_, err = w.Nodes[dead.ID%3].Await(w.ctx, func(s *clusterstatus.Status) bool { return s.Nodes[dead.ID-1].Leaders+s.Offline == 0 })
	w.must(err)
	w.must(w.ledgers[0].WaitAcks(w.ctx, w.ledgers[0].Acks()+100))
	w.heal()
	w.must(dead.Launch())
	w.recovered("outage of the store, and a kill during it")
	w.verify()
}
