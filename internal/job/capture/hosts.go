package capture

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// A primary that becomes a standby keeps its slots, and all WAL for them. The capture drops its slot there, or says how to.

const otherHostsInterval = 30 * time.Second

func leftSlotText(server, slot string) string {
	return fmt.Sprintf("if %s still has the capture's slot, it keeps WAL until you run there: %s", server, pgsource.DropSlotSQL(slot))
}

func failoverText(d *definition) string {
	return "the source has failed over; " + leftSlotText("its former primary", d.Slot) + " To clear this warning, run: tidemark capture resume " + d.Name
}

// leaveFormerSource warns of the hosts that the new address lacks, and that may be left with the slot.
func (s *Service) leaveFormerSource(ctx context.Context, before *definition, from string) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	former, loginErr := s.addressOf(before)
	now, _ := pgsource.ParseAddress(from, "") // it was checked
	for _, host := range former.Hosts() {
		isKept := slices.ContainsFunc(now.Hosts(), func(other pgsource.Address) bool { return other.Endpoint() == host.Endpoint() })
		if isKept || (loginErr == nil && leaveHost(ctx, host, before.Slot, false)) {
			continue
		}
		text := leftSlotText(host.Endpoint()+" is another server than the new source and", before.Slot)
		s.o.Log.Warn("the former source of a capture may have its slot", "capture", before.Name, "advice", text)
		warnings = append(warnings, text)
	}
	return warnings
}

// leaveHost drops the slot of a standby, and reports whether no WAL is kept in vain. A primary keeps its slot, since another
// address may lead to the same server. While isStreaming holds, so does a server whose slot is in use.
func leaveHost(ctx context.Context, host pgsource.Address, name string, isStreaming bool) bool {
	conn, err := pgsource.Connect(ctx, host)
	if err != nil {
		return false
	}
	defer conn.Close()
	slot, err := conn.Slot(ctx, name)
	if err != nil || !slot.Exists || (isStreaming && slot.IsActive) {
		return err == nil
	}
	server, err := conn.Server(ctx)
	return err == nil && server.IsStandby && conn.DropSlot(ctx, name) == nil
}

// watchOtherHosts looks for the slot on the hosts that the stream does not use.
func (w *worker) watchOtherHosts(ctx context.Context) error {
	address, err := w.service.addressOf(w.def)
	if err != nil || address.IsPlain() {
		return nil // a session reports the error
	}
	var checked *pgsource.Servers
	var checkedAt time.Time
	for w.job.Wait(ctx, keyInterval, nil) {
		servers := w.servers.Load()
		if !w.isStreaming.Load() || (servers == checked && time.Since(checkedAt) < otherHostsInterval) {
			continue
		}
		checked = servers
		checkedAt = time.Now()
		var warnings []string
		for _, host := range address.Hosts() {
			if host.Endpoint() != servers.Stream.Endpoint() && !leaveHost(ctx, host, w.def.Slot, true) {
				warnings = append(warnings, leftSlotText(host.Endpoint(), w.def.Slot))
			}
		}
		w.leftSlots.Store(&warnings)
	}
	return nil
}

// noteTimeline notices a failover behind an address with one host, at which the former primary cannot be reached any more.
func (s *progressStore) noteTimeline(c *connections) {
	p := &s.progress
	endpoint := c.servers.Stream.Endpoint()
	if c.address.IsPlain() && p.Endpoint == endpoint && p.Timeline != c.system.Timeline {
		p.FailedOverIn = s.def.Generation
		s.log.Warn("the former primary of a capture may have its slot", "advice", failoverText(s.def))
	}
	p.Endpoint = endpoint
	p.Timeline = c.system.Timeline
}
