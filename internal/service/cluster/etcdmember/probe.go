package etcdmember

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// A probe is GET /members on a voter's peer port. etcd answers it, even without a quorum, and names its cluster in a header. A voter
// that does not run Raft answers with emptyStatus and a probeAnswer.
const (
	probePath     = "/members"
	clusterHeader = "X-Etcd-Cluster-ID"
	emptyStatus   = http.StatusServiceUnavailable
	probeTimeout  = 5 * time.Second
)

type emptyAnswer struct {
	Node   int32
	Voters []quorum.Voter
}

// probeAnswer has Node and Voters if the voter has no data, and otherwise only Restart.
type probeAnswer struct {
	Node    int32
	Voters  []quorum.Voter
	Restart *restartAnswer `json:",omitempty"`
}

// peer is the result of a probe. Exactly one of cluster, empty, restart and err is set.
type peer struct {
	voter   quorum.Voter
	cluster uint64   // the id of the etcd cluster whose member it runs
	members []uint64 // of that cluster, as far as the voter knows
	empty   *emptyAnswer
	restart *restartAnswer
	err     error
}

func (p peer) runs() bool { return p.cluster != 0 }

func (p peer) hasData() bool { return p.runs() || p.restart != nil }

func describe(peers []peer) string {
	var states []string
	for _, p := range peers {
		state := "has no data"
		if p.hasData() {
			state = "has data"
		} else if p.err != nil {
			state = "does not answer: " + p.err.Error()
		}
		states = append(states, fmt.Sprintf("node %d %s", p.voter.Node, state))
	}
	return strings.Join(states, "; ")
}

// probeOthers probes all other voters at once.
func (m *member) probeOthers(ctx context.Context) []peer {
	var peers []peer
	for _, v := range m.o.Quorum.Voters {
		if v != m.self {
			peers = append(peers, peer{voter: v})
		}
	}
	var all sync.WaitGroup
	for i := range peers {
		all.Go(func() { peers[i] = m.probe(ctx, peers[i].voter) })
	}
	all.Wait()
	return peers
}

func (m *member) peerTransport() *http.Transport {
	return &http.Transport{TLSClientConfig: m.o.Quorum.TLS, TLSHandshakeTimeout: probeTimeout, DisableKeepAlives: true}
}

func (m *member) probe(ctx context.Context, v quorum.Voter) peer {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, v.PeerURL()+probePath, nil)
	if err != nil {
		return peer{voter: v, err: err}
	}
	response, err := m.peerTransport().RoundTrip(request)
	if err != nil {
		return peer{voter: v, err: err}
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	body := json.NewDecoder(io.LimitReader(response.Body, 1<<16))
	if cluster, err := strconv.ParseUint(response.Header.Get(clusterHeader), 16, 64); err == nil && cluster != 0 {
		var members []struct{ ID uint64 }
		if err := body.Decode(&members); err != nil {
			return peer{voter: v, err: err}
		}
		p := peer{voter: v, cluster: cluster}
		for _, other := range members {
			p.members = append(p.members, other.ID)
		}
		return p
	}
	var answer probeAnswer
	err = body.Decode(&answer)
	if err == nil && answer.Restart != nil {
		return peer{voter: v, restart: answer.Restart}
	}
	if response.StatusCode != emptyStatus || err != nil || len(answer.Voters) == 0 {
		return peer{voter: v, err: fmt.Errorf("%s is no voter: it answers %s", v.PeerAddress(), response.Status)}
	}
	return peer{voter: v, empty: &emptyAnswer{Node: answer.Node, Voters: answer.Voters}}
}

// answerProbes serves the peer port until stop is called.
func (m *member) answerProbes(answer probeAnswer) (stop func(), err error) {
	return m.servePeerPort(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(emptyStatus)
		if r.URL.Path != probePath { // etcd's members still call the old one
			return
		}
		_ = json.NewEncoder(w).Encode(answer) // the caller asks again
	}))
}
