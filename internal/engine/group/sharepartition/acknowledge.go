package sharepartition

import (
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// The types of an acknowledgement, with the values of the Kafka protocol.
const (
	Gap     int8 = iota // the offset has no record
	Accept              // processed
	Release             // to be delivered again, up to the limit
	Reject              // never to be delivered again
	Renew               // still being processed: the lock starts anew
)

// Ack acknowledges the offsets from First to Last, with one type for all or one for each.
type Ack struct {
	First, Last int64
	Types       []int8
}

// Validate returns an error that matches sharestate.ErrInvalid unless the acknowledgements are well-formed and in ascending order.
func Validate(acks []Ack, mayRenew bool) error {
	last := int64(-1)
	for _, a := range acks {
		switch {
		case a.First <= last || a.Last < a.First:
			return fmt.Errorf("%w: acknowledged ranges must ascend without overlap", sharestate.ErrInvalid)
		case len(a.Types) != 1 && int64(len(a.Types))-1 != a.Last-a.First:
			return fmt.Errorf("%w: a range needs one acknowledgement type, or one for each offset", sharestate.ErrInvalid)
		case slices.Min(a.Types) < Gap || slices.Max(a.Types) > Renew || (!mayRenew && slices.Contains(a.Types, Renew)):
			return fmt.Errorf("%w: unknown acknowledgement type, or a renewal in a request that is not marked as one", sharestate.ErrInvalid)
		}
		last = a.Last
	}
	return nil
}

// Acknowledge applies valid acknowledgements, all or none, and reports whether records were released. As in Kafka, offsets below
// [Partition.Start] are ignored. Errors match sharestate.ErrNotAcquired or sharestate.ErrInvalid.
func (p *Partition) Acknowledge(member string, acks []Ack, now int64) (released bool, err error) {
	for _, a := range acks {
		if err := p.checkHeld(member, max(a.First, p.Start()), a.Last); err != nil {
			return false, err
		}
	}
	for _, a := range acks {
		for from, to := 0, 0; from < len(a.Types); from = to {
			for to < len(a.Types) && a.Types[to] == a.Types[from] {
				to++
			}
			p.update(a.First+int64(from), a.Last-int64(len(a.Types)-to), func(s *span) bool {
				switch a.Types[from] {
				case Release:
					released, s.wasReleased = true, true
					p.release(s)
					return false
				case Reject:
					s.fail(sharestate.Rejected)
					return false
				case Renew:
					s.until = now + p.Limits.LockMs
					return false
				}
				return true
			})
		}
	}
	return released, nil
}

func (p *Partition) checkHeld(member string, first, last int64) error {
	for s := range p.within(first, last) {
		if s.First != first || s.owner != member {
			break
		}
		first = s.Last + 1
		if first == p.next && first <= last {
			return fmt.Errorf("%w: offset %d is past the acquired records", sharestate.ErrInvalid, last)
		}
	}
	if first <= last {
		return sharestate.ErrNotAcquired
	}
	return nil
}
