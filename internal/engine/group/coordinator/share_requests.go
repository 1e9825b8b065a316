package coordinator

import (
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// ShareRecord is a record of a share group (KIP-932).
type ShareRecord struct {
	Group string
	sharegroup.Record
}

func (ShareRecord) isRecord() {}

// ShareRequest is a request for a share group. Op is a sharegroup.Heartbeat, [ShareDescribe], [ShareLoad], [ShareStore],
// [ShareReset] or [ShareForget]. It is answered with a [ShareAnswer]; the error is [ErrGroupNotFound] for a group of another kind.
type ShareRequest struct {
	Group string
	Op    any
}

// ShareDescribe asks for the members and offsets.
type ShareDescribe struct{}

// ShareLoad hands the state of a partition to its leader.
type ShareLoad struct {
	Partition   assignor.Partition
	LeaderEpoch int32
}

// ShareStore stores a change that the leader of a partition has made.
type ShareStore struct {
	Partition assignor.Partition
	Token     int32
	Change    sharestate.State
}

// ShareReset sets start offsets of a group without members, and creates the group if necessary.
type ShareReset map[assignor.Partition]int64

// ShareForget deletes the state of the partitions for which it returns true, in a group without members.
type ShareForget func(assignor.Partition) bool

// ShareAnswer answers a [ShareRequest].
type ShareAnswer struct {
	Err       error
	Heartbeat sharegroup.Response

	// Of a ShareDescribe.
	State   State
	Epoch   int32
	Members []sharegroup.DescribedMember
	Offsets []sharegroup.Offset

	// Of a ShareLoad.
	Loaded sharestate.State
	Token  int32
}

// GroupID is the share group.
func (r *ShareRequest) GroupID() string { return r.Group }

// Refuse returns the answer for a failure.
func (*ShareRequest) Refuse(err error) Answer { return &ShareAnswer{Err: err} }

// Error is why the request was refused.
func (a *ShareAnswer) Error() error { return a.Err }
