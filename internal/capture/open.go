package capture

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
)

// open connects, fences earlier sessions, and starts the stream at the anchor, or with a new slot if that cannot be.
func (s *session) open(ctx context.Context) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	publication, err := s.findPublication(ctx)
	if err != nil {
		return err
	}
	if err := s.takeLease(ctx); err != nil {
		return err
	}
	// The fenced session may be that of a node that hangs, whose connection PostgreSQL may never give up.
	if err := s.slotConn().FreeSlot(ctx, s.def.Slot); err != nil {
		return err
	}
	s.noteTimeline()
	if s.standby != nil { // a slot that was made for the primary would keep its WAL, and its copy would have the name on the standby
		if err := s.control.DropSlot(ctx, s.def.Slot); err != nil {
			return fmt.Errorf("dropping the slot %s on the primary: %w", s.def.Slot, err)
		}
	}
	if s.progress.Anchor != (anchor{}) {
		if err := s.checkHistory(ctx, publication); err != nil {
			return err
		}
	}
	s.progress.System = s.system.Identity
	s.progress.ServerVersion = s.version
	if s.progress.Anchor == (anchor{}) {
		if err := s.beginHistory(ctx, publication); err != nil {
			return err
		}
	}
	s.last = s.progress.Anchor
	s.sequence = s.last.Sequence
	s.hasAnchor = s.progress.Released != 0
	s.expectsAnchor = s.last != anchor{} && !s.hasAnchor
	s.unseen = s.progress.Unseen
	s.horizon = s.progress.Horizon
	if s.servers.SyncsSlot && s.version >= pgsource.FailoverVersion {
		if err := s.stream.EnableFailover(ctx, s.def.Slot); err != nil {
			s.log.Warn("standbys cannot copy the slot, so a failover will cost a repair", "error", err)
		}
	}
	if err := s.stream.Start(ctx, s.def.Slot, s.def.Publication, s.last.Commit.LSN); err != nil {
		return fmt.Errorf("starting to read the slot %s: %w", s.def.Slot, err)
	}
	if err := s.checkCatalog(ctx); err != nil {
		return err
	}
	s.firstMarker = s.newMarker()
	return s.control.Emit(ctx, s.firstMarker)
}

func (s *session) connect(ctx context.Context) (err error) {
	if s.selection, err = newSelection(s.def.CaptureSpec); err != nil {
		return err
	}
	if s.address, err = s.worker.service.addressOf(s.def); err != nil {
		return needsPerson{err}
	}
	if s.servers, err = pgsource.Locate(ctx, s.address, s.def.Slot); err != nil {
		return err
	}
	s.worker.servers.Store(new(s.servers))
	if s.control, err = pgsource.Connect(ctx, s.servers.Primary); err != nil {
		return err
	}
	if s.servers.UsesStandby() {
		if s.standby, err = pgsource.Connect(ctx, s.servers.Stream); err != nil {
			return err
		}
	}
	server, problems, err := checkServers(ctx, s.control, s.standby, s.address.User)
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s", problemText(problems[0]))
	}
	s.version = server.Version
	if s.stream, err = pgsource.ConnectReplication(ctx, s.servers.Stream); err != nil {
		return s.slotConn().ExplainPooler(ctx, err)
	}
	if s.system, err = s.stream.Identify(ctx); err != nil || s.system.Identity == s.def.Identity {
		return err
	}
	isUpgraded, err := s.isUpgraded(ctx)
	if err != nil || isUpgraded {
		return err
	}
	return needsPerson{fmt.Errorf("the source is another database than the tables came from (%s, not %s); to make them equal to it, run: "+
		"tidemark capture resume %s --accept-new-source", s.system.Identity, s.def.Identity, s.def.Name)}
}

// isUpgraded reports whether pg_upgrade has made the source from the defined one. Only that brings the slot, whose name is random,
// to a later major version. It keeps the OIDs of tables, so exclusions stay valid.
func (s *session) isUpgraded(ctx context.Context) (bool, error) {
	const major = 10000
	var saved progress
	if _, err := load(s.o.Meta.View(), progressKey(s.def.Name), &saved); err != nil || saved.Identity != s.def.Identity || saved.System == "" {
		return false, err
	}
	if saved.System == s.system.Identity {
		return true, nil
	}
	slot, err := s.slotConn().Slot(ctx, s.def.Slot)
	return slot.IsUsable && s.version/major > saved.ServerVersion/major, err
}

// slotConn returns the connection to the server with the slot.
func (s *session) slotConn() *pgsource.Conn { return cmp.Or(s.standby, s.control) }

// findPublication returns its OID. The capture's own is created empty, and gets each table once that is known to have a key.
func (s *session) findPublication(ctx context.Context) (uint32, error) {
	none := func(*pgsource.Listing) []uint32 { return nil }
	catalog, err := s.control.Catalog(ctx, s.def.Publication, none)
	if err == nil && catalog.Publication.OID == 0 && s.def.OwnsPublication {
		if err := s.control.Apply(ctx, pgsource.CreatePublicationSQL(s.def.Publication)); err != nil {
			return 0, fmt.Errorf("creating the publication %s: %w", s.def.Publication, err)
		}
		catalog, err = s.control.Catalog(ctx, s.def.Publication, none)
	}
	if err != nil {
		return 0, err
	}
	if catalog.Publication.OID == 0 {
		return 0, needsPerson{fmt.Errorf("the source has no publication %s; an administrator must create it again", s.def.Publication)}
	}
	return catalog.Publication.OID, nil
}

// takeLease fences the earlier session, and loads what that has saved.
func (s *session) takeLease(ctx context.Context) error {
	view := s.o.Meta.View()
	key := progressKey(s.def.Name)
	version, err := load(view, key, &s.progress)
	if err != nil {
		return err
	}
	_, oldLease := s.progress.sourceKeys()
	s.progress.Lease = rand.Int64()
	_, lease := s.progress.sourceKeys()
	s.savedProgress = encode(s.progress)
	err = s.worker.service.commit(ctx, meta.ChangeTables{
		ExpectKeys: []meta.ExpectedKey{{Key: s.def.key(), Version: s.def.Version}, {Key: key, Version: version}},
		Delete:     []meta.DeleteKv{{Key: oldLease}},
		Put:        []meta.PutKv{{Key: lease, Value: []byte("{}")}, {Key: key, Value: s.savedProgress}},
	})
	if err != nil {
		return err
	}
	view = s.o.Meta.View()
	held, isHeld := view.Get(lease)
	if !isHeld {
		return tableservice.Errorf(tableservice.Aborted, "another node has taken the capture over")
	}
	s.leaseVersion = held.Version
	if _, err := load(view, excludedKey(s.def.Name), &s.excluded); err != nil {
		return err
	}
	s.savedExcluded = encode(s.excluded)
	states, err := loadTables(view, s.def.Name)
	for _, state := range states {
		s.tables[state.Name] = &table{tableState: state, saved: encode(state)}
	}
	return err
}

// checkHistory forgets the anchor if the stream cannot begin there. Other changes of the history show only in the stream.
func (s *session) checkHistory(ctx context.Context, publication uint32) error {
	slot, err := s.slotConn().Slot(ctx, s.def.Slot)
	if err != nil {
		return err
	}
	end, err := s.control.FlushedLSN(ctx)
	switch {
	case err != nil:
		return err
	case s.progress.Identity != s.def.Identity:
		return s.forgetHistory(ctx, "the source is another database")
	case s.progress.System != "" && s.progress.System != s.system.Identity:
		return s.forgetHistory(ctx, "the source has another major version")
	case !slot.Exists || slot.IsSynced:
		return s.forgetHistory(ctx, "the slot is gone, as after a failover")
	case !slot.IsUsable:
		return s.forgetHistory(ctx, "PostgreSQL has invalidated the slot")
	case s.progress.Publication != publication:
		return s.forgetHistory(ctx, "the publication was created again")
	case end <= s.progress.Anchor.Commit.LSN:
		return s.forgetHistory(ctx, errRestored)
	case !s.progress.hasReleased(slot): // so the anchor must recur
		s.progress.Released = 0
	}
	return nil
}

func (s *session) forgetHistory(ctx context.Context, reason historyError) error {
	s.log.Warn("the capture takes a new slot and repairs its tables", "reason", string(reason))
	for _, t := range s.tables {
		t.repairAll(string(reason))
	}
	s.progress.Anchor = anchor{}
	s.progress.Released = 0
	s.progress.Checked = commit{}
	s.progress.Unseen = nil
	s.progress.Horizon = 0
	return s.save(ctx)
}

// beginHistory takes a new slot, which is younger than the publication, and a new id for the buckets' positions.
func (s *session) beginHistory(ctx context.Context, publication uint32) error {
	oldSource, _ := s.progress.sourceKeys()
	s.progress.Source = rand.Uint64()
	s.progress.Identity = s.def.Identity
	s.progress.Publication = publication
	source, _ := s.progress.sourceKeys()
	s.savedProgress = encode(s.progress)
	err := s.commit(ctx, meta.ChangeTables{
		Delete: []meta.DeleteKv{{Key: oldSource}},
		Put:    []meta.PutKv{{Key: source, Value: []byte("{}")}, {Key: progressKey(s.def.Name), Value: s.savedProgress}},
	})
	if err != nil {
		return err
	}
	if err := s.slotConn().DropSlot(ctx, s.def.Slot); err != nil {
		return fmt.Errorf("dropping the slot %s: %w", s.def.Slot, err)
	}
	if err := s.createSlot(ctx); err != nil {
		return fmt.Errorf("creating the slot %s: %w", s.def.Slot, err)
	}
	return nil
}

// createSlot on a standby waits until that has the publication, and then for a record that an idle primary does not write by itself.
func (s *session) createSlot(ctx context.Context) error {
	const interval = time.Second
	if s.standby == nil {
		return s.stream.CreateSlot(ctx, s.def.Slot)
	}
	if err := s.standby.AwaitReplay(ctx, s.control); err != nil {
		return err
	}
	created := make(chan error, 1)
	s.background.Go(func() { created <- s.stream.CreateSlot(ctx, s.def.Slot) })
	for wait := interval / 10; ; wait = interval {
		select {
		case err := <-created:
			return err
		case <-time.After(wait):
		}
		if err := s.control.LogRunningTransactions(ctx); err != nil {
			return err
		}
	}
}
