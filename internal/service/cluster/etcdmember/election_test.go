package etcdmember

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

// The leader keeps sending heartbeats, so no election timeout explains its replacement.
func TestALeaderThatRefusesConnectionsIsReplacedAtOnce(t *testing.T) {
	v := newVoters(t, 3)
	v[0].launch()
	v[2].launch()
	m, _ := newMember(v[1].options())
	defer m.close()
	require.NoError(t, m.start(t.Context()))
	v[0].awaitReady()
	v[2].awaitReady()
	v[0].put("kept")
	server := m.etcd.Server
	closed := ports.Range(t, 2)
	require.Eventually(t, func() bool {
		for _, voter := range m.o.Quorum.Voters {
			leader := server.Cluster().Member(server.Leader())
			if leader != nil && leader.Name == voter.Name() && voter != m.self {
				m.replaceLeader(t.Context(), quorum.Voter{Node: voter.Node, Address: closed})
			}
		}
		return server.Leader() == server.MemberID()
	}, timeout, 10*time.Millisecond)
	requireWhole(v, "kept")
}
