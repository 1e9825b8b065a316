package clusterstatus

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// The states of a [Voter]. Only leaders and followers count towards the quorum.
const (
	Leader   = "leader"
	Follower = "follower"
	NoLeader = "no leader" // it runs, but is out of touch with a majority
	Down     = "down"
	Learner  = "learner"    // it copies the data, and has no vote yet
	Absent   = "not joined" // the settings list it, but it is no member
)

// Quorum is the state of the embedded etcd.
type Quorum struct {
	Voters []Voter `json:"voters"`
	// Size counts the voters that have a vote.
	Size int `json:"size"`
	// MayFail is how many more voters can stop while a majority remains. It is negative if the quorum is lost.
	MayFail int `json:"may_fail"`
}

// Voter is a node that runs, or should run, a member of the embedded etcd.
type Voter struct {
	Node    int32  `json:"node"`
	Address string `json:"address"`
	State   string `json:"state"`
	// Bytes is the size of its database, or 0 if it did not answer.
	Bytes int64 `json:"bytes"`
	// Term is Raft's, which rises with each election, or 0 if it did not answer.
	Term uint64 `json:"term"`
	// Alarms are etcd's, such as NOSPACE.
	Alarms []string `json:"alarms,omitempty"`
}

func (v Voter) hasVote() bool { return v.State != Learner && v.State != Absent }

// IsUp reports whether the voter counts towards the quorum.
func (v Voter) IsUp() bool { return v.State == Leader || v.State == Follower }

// Answers reports whether the node has a vote and has answered, with or without a leader.
func (v Voter) Answers() bool { return v.IsUp() || v.State == NoLeader }

// NewQuorum counts the votes.
func NewQuorum(voters []Voter) Quorum {
	q := Quorum{Voters: voters}
	up := 0
	for _, v := range voters {
		if v.hasVote() {
			q.Size++
		}
		if v.IsUp() {
			up++
		}
	}
	q.MayFail = up - (q.Size/2 + 1)
	return q
}

// CheckStop returns an error if no majority would run without the node, although it keeps its vote.
func (q Quorum) CheckStop(node int32) error {
	needed := slices.ContainsFunc(q.Voters, func(v Voter) bool { return v.Node == node && v.IsUp() })
	if needed && q.MayFail < 1 {
		return fmt.Errorf("etcd would lose its quorum without node %d; start or add another voter first", node)
	}
	return nil
}

// CheckRemove returns an error if no majority of the other voters runs, or if there is no quorum to decide the removal.
func (q Quorum) CheckRemove(node int32) error {
	if q.MayFail < 0 {
		return fmt.Errorf("etcd has no quorum to remove node %d; start the voters that are down, or see 'tidemark etcd force-quorum --help'", node)
	}
	rest := slices.DeleteFunc(slices.Clone(q.Voters), func(v Voter) bool { return v.Node == node })
	if NewQuorum(rest).MayFail < 0 {
		return fmt.Errorf("etcd would lose its quorum without node %d; start or add another voter first", node)
	}
	return nil
}

// FetchQuorum asks a server. The result is nil if its cluster has no embedded etcd, or the client may not describe it.
func FetchQuorum(ctx context.Context, server kmsg.Requestor) (quorum *Quorum, err error) {
	err = tagcall.Call(ctx, server, kafkaext.QuorumTag, nil, &quorum)
	return quorum, err
}
