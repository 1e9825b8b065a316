package quorum

import (
	"cmp"
	"context"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

// Status asks every member for its state. One that does not answer within three seconds counts as down.
func (c *Client) Status(ctx context.Context) clusterstatus.Quorum {
	membership, err := c.membership(ctx, true, statusTimeout)
	confirmed := err == nil
	if !confirmed {
		membership, err = c.membership(ctx, false, statusTimeout)
	}
	var members []*pb.Member
	unlisted := clusterstatus.Down
	if err == nil {
		members = membership.Members
		unlisted = clusterstatus.Absent
	}
	voters := make([]clusterstatus.Voter, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() { voters[i] = c.describe(ctx, m, confirmed) })
	}
	all.Wait()
	for _, v := range c.Voters {
		if !slices.ContainsFunc(members, v.Is) {
			voters = append(voters, clusterstatus.Voter{Node: v.Node, Address: v.Address, State: unlisted})
		}
	}
	slices.SortFunc(voters, func(a, b clusterstatus.Voter) int { return cmp.Compare(a.Node, b.Node) })
	return clusterstatus.NewQuorum(voters)
}

// describe asks one member. confirmed says that a majority has just answered; otherwise the member's idea of a leader is outdated.
func (c *Client) describe(ctx context.Context, m *pb.Member, confirmed bool) clusterstatus.Voter {
	v := c.voterOf(m)
	voter := clusterstatus.Voter{Node: v.Node, Address: v.Address, State: clusterstatus.Down}
	if m.IsLearner {
		voter.State = clusterstatus.Learner
		return voter
	}
	var status *pb.StatusResponse
	err := c.call(ctx, v.Address, statusTimeout, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		status, err = pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		return err
	})
	if err != nil || status.Header.MemberId != m.ID {
		return voter
	}
	voter.Bytes = status.DbSize
	voter.Term = status.RaftTerm
	switch {
	case status.Leader == 0 || !confirmed:
		voter.State = clusterstatus.NoLeader
		return voter
	case status.Leader == m.ID:
		voter.State = clusterstatus.Leader
	default:
		voter.State = clusterstatus.Follower
	}
	voter.Alarms = status.Errors
	return voter
}

// Remove revokes a node's certificates and removes its member, and reports whether it had one. The caller checks that a quorum remains.
func (c *Client) Remove(ctx context.Context, node int32) (bool, error) {
	membership, err := c.Membership(ctx)
	if err != nil {
		return false, err
	}
	if err := membership.revoke(ctx, node); err != nil {
		return false, err
	}
	for _, m := range membership.Members {
		if c.voterOf(m).Node == node {
			return true, membership.Remove(ctx, m.ID)
		}
	}
	return false, nil
}
