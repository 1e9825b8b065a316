package cluster

import (
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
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

// others returns the two other nodes.
func (f *fixture) others(n *Node) []*Node { return []*Node{f.Nodes[n.ID%3], f.Nodes[(n.ID+1)%3]} }

// isolate cuts a voter off from the others until they have taken over its work, and it waits to rejoin.
func (w *workload) isolate(n *Node) {
	w.PartitionVoters(n, w.others(n)...)
	w.awaitFailover(n)
	w.progress()
	w.eventually("the node says that it has no quorum", func() bool {
		response, err := (&http.Client{Timeout: time.Minute}).Get("http://" + n.HTTPAddr() + "/readyz")
		if err != nil { // the listener is closed for a moment
			return false
		}
		defer func() { _ = response.Body.Close() }()
		text, _ := io.ReadAll(response.Body) // it is asked again
		return strings.Contains(string(text), "waiting for etcd")
	})
	w.HealVoters()
}

// cutOneLink parts etcd's leader from one follower, while the third node reaches both.
func (w *workload) cutOneLink(leader *Node) {
	follower, third := w.others(leader)[0], w.others(leader)[1]
	w.PartitionVoters(leader, follower)
	witness := w.client(kgo.SeedBrokers(third.Addr())).SeedBrokers()[0]
	w.eventually("a voter has lost the leader, or the third node leads", func() bool {
		q, _ := clusterstatus.FetchQuorum(w.ctx, witness) // it is asked again
		return q != nil && slices.ContainsFunc(q.Voters, func(v clusterstatus.Voter) bool {
			return v.State == clusterstatus.NoLeader || (v.Node == third.ID && v.State == clusterstatus.Leader)
		})
	})
	w.progress()
	w.HealVoters()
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

	w.isolate(w.etcdLeader())
	w.recovered("partition of etcd's leader")

	w.cutOneLink(w.etcdLeader())
	w.recovered("cut between etcd's leader and one follower")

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

	for _, n := range w.Nodes {
		w.must(n.Stop(w.ctx))
		w.must(n.Launch())
		w.cli("", "cluster", "wait")
	}
	w.recovered("rolling restart")
	w.verify()
}
