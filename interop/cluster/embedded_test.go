package cluster

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cluster/clusterstatus"
)

// etcdLeader waits until all three nodes vote, and returns the one that leads etcd.
func (f *fixture) etcdLeader() (leader *Node) {
	client := f.client(kgo.RequestRetries(0))
	f.eventually("all nodes vote", func() bool {
		q, _ := clusterstatus.FetchQuorum(f.ctx, client) // it is asked again
		if q == nil || q.MayFail != 1 {
			return false
		}
		i := slices.IndexFunc(q.Voters, func(v clusterstatus.Voter) bool { return v.State == clusterstatus.Leader })
		if i >= 0 {
			leader = f.Nodes[q.Voters[i].Node-1]
		}
		return i >= 0
	})
	return leader
}

func TestFaultsOfVotersLoseNothingAcknowledged(t *testing.T) {
	w := startWorkloadWith(t, Options{Embedded: true, Args: quickTimeouts})

	n := w.etcdLeader()
	w.must(n.Kill())
	w.awaitFailover(n)
	w.progress()
	w.must(os.RemoveAll(n.DataDir()))
	w.must(n.Launch())
	w.recovered("kill of etcd's leader, and a wiped disk")

	n = w.etcdLeader()
	w.must(syscall.Kill(n.PID(), syscall.SIGSTOP))
	w.awaitFailover(n)
	w.progress()
	w.must(syscall.Kill(n.PID(), syscall.SIGCONT))
	w.recovered("pause of etcd's leader")

	for _, n := range w.Nodes {
		w.must(n.Kill())
	}
	w.must(w.Start(w.ctx, w.Nodes[2], w.Nodes[0], w.Nodes[1]))
	w.recovered("kill of all")

	n = w.etcdLeader()
	w.must(n.Stop(w.ctx))
	w.must(w.Start(w.ctx, n))
	w.recovered("restart of etcd's leader")
	w.verify()
}
