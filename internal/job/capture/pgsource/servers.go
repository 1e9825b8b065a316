package pgsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Servers are the servers of an address that a capture uses. Each has one host.
type Servers struct {
	// Primary gets the markers and the changes of the publication.
	Primary Address
	// Stream has the slot. It is Primary or one of its standbys.
	Stream Address
	// SyncsSlot is set if standbys may copy the slot. They must not if one of them is to have its own.
	SyncsSlot bool
}

// UsesStandby reports whether the slot is on a standby.
func (s Servers) UsesStandby() bool { return s.Stream.Endpoint() != s.Primary.Endpoint() }

// Locate asks the hosts of an address for their roles, unless there is no choice. If the address allows several for the stream, it
// takes the one that has the slot, since any other costs a repair.
func Locate(ctx context.Context, a Address, slot string) (Servers, error) {
	if a.IsPlain() {
		return Servers{Primary: a, Stream: a, SyncsSlot: true}, nil
	}
	var primary, standby, withSlot *Address
	var failures []error
	for _, host := range a.Hosts() {
		found, err := host.probe(ctx, slot)
		switch {
		case err != nil:
			failures = append(failures, err)
			continue
		case found.isStandby:
			standby = cmp.Or(standby, &host)
		case a.wants == wantsPrimary:
			return Servers{Primary: host, Stream: host, SyncsSlot: true}, nil
		default:
			primary = cmp.Or(primary, &host)
		}
		if found.hasSlot && (found.isStandby || a.wants == prefersStandby) {
			withSlot = cmp.Or(withSlot, &host)
		}
	}
	switch {
	case primary == nil && len(failures) > 0:
		return Servers{}, fmt.Errorf("no host of the source answers as a primary: %w", failures[0])
	case primary == nil:
		return Servers{}, errors.New("the source's URL names only standbys; " + StandbyAdvice)
	case standby == nil && a.wants == wantsStandby:
		return Servers{}, errors.Join(append([]error{errors.New("no host of the source answers as a standby")}, failures...)...)
	}
	return Servers{Primary: *primary, Stream: *cmp.Or(withSlot, standby, primary)}, nil
}

// StandbyAdvice says how to capture from a standby.
const StandbyAdvice = "a capture writes its markers to the primary, so name both: postgres://USER@PRIMARY,STANDBY/DATABASE?target_session_attrs=prefer-standby"

type probed struct{ isStandby, hasSlot bool }

func (a Address) probe(ctx context.Context, slotName string) (probed, error) {
	conn, err := Connect(ctx, a)
	if err != nil {
		return probed{}, err
	}
	defer conn.Close()
	slot, err := conn.Slot(ctx, slotName)
	if err != nil {
		return probed{}, err
	}
	server, err := conn.Server(ctx)
	return probed{isStandby: server.IsStandby, hasSlot: slot.IsUsable && !slot.IsSynced}, err
}
