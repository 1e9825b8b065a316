package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
)

// leaderSessions is a leader that only keeps the member ids of its share sessions.
type leaderSessions map[string]bool

func (l leaderSessions) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	switch req := req.(type) {
	case *kmsg.ShareFetchRequest:
		l[*req.MemberID] = true
	case *kmsg.ShareAcknowledgeRequest:
		if req.ShareSessionEpoch == sharefetch.CloseEpoch {
			delete(l, *req.MemberID)
		}
	}
	return req.ResponseKind(), nil
}

func (leaderSessions) Close() {}

func TestAProxysLateCloseOfAShareSessionLeavesTheMembersNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := leaderSessions{}
		proxy := &Server{}
		proxy.options.ConnectPeer = func(context.Context, int32) (PeerConn, error) { return leader, nil }
		sessions := sharefetch.New(sharefetch.Options{Machine: time.Now})
		fetchInNewSession := func() (*sharefetch.Session, *shareLink) {
			session, err := sessions.Open(sharefetch.Connection{Context: t.Context()}, "g", "m")
			require.NoError(t, err)
			c := &call{server: proxy, conn: &conn{ctx: t.Context()}}
			f := &shareFetchAnswer{shareCall: &shareCall{call: c, group: "g", memberID: "m", member: session}}
			link := f.lockLink(2)
			_, err = f.exchangeLocked(link, nil, 0)
			require.NoError(t, err)
			return session, link
		}

		former, formerLink := fetchInNewSession()
		former.Close() // the link's lock delays the close at the leader
		_, link := fetchInNewSession()
		link.mu.Unlock()
		formerLink.mu.Unlock()
		synctest.Wait()
		require.Len(t, leader, 1)
	})
}
