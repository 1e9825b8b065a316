package consumergroup

import "errors"

// Errors that requests are answered with. Each corresponds to one error code of the Kafka protocol. Package coordinator
// exports those that classic groups share.
var (
	ErrUnknownMember        = errors.New("the group has no such member")
	ErrFencedInstance       = errors.New("the instance id now belongs to another member")
	ErrGroupFull            = errors.New("the group is full")
	ErrInconsistentProtocol = errors.New("the member's protocols do not fit the group's")
	ErrIllegalGeneration    = errors.New("the request belongs to another generation of the group")
	ErrRebalancing          = errors.New("the group is rebalancing")

	ErrInvalidRequest      = errors.New("invalid request")
	ErrFencedEpoch         = errors.New("the member epoch is fenced: the member must give up its partitions and rejoin")
	ErrStaleEpoch          = errors.New("the member epoch is stale")
	ErrUnreleasedInstance  = errors.New("the instance id is in use by a member that has not left")
	ErrUnsupportedAssignor = errors.New("the server's assignors are uniform and range")
)
