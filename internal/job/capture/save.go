package capture

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// maxSaveBytes keeps a command well within an entry of the metadata log.
const maxSaveBytes = 256 << 10

// progressStore owns a capture's saved progress and the session's lease, under which it also saves the tables' states.
// Only the session's goroutine uses it.
type progressStore struct {
	def     *definition
	log     *slog.Logger
	meta    *meta.Log
	change  func(context.Context, meta.ChangeTables) error
	tables  *tableSet
	rounds  *rounds
	offsets *offsetTracker

	progress     progress
	saved        []byte
	leaseVersion uint64
}

// takeLease fences the earlier session, and loads what that has saved.
func (s *progressStore) takeLease(ctx context.Context) error {
	view := s.meta.View()
	key := progressKey(s.def.Name)
	version, err := jobrecord.Read(view, key, &s.progress)
	if err != nil {
		return err
	}
	_, oldLease := s.progress.sourceKeys()
	s.progress.Lease = rand.Int64()
	_, lease := s.progress.sourceKeys()
	s.saved = jobrecord.Encode(s.progress)
	err = s.change(ctx, meta.ChangeTables{
		ExpectKeys: []meta.ExpectedKey{{Key: s.def.key(), Version: s.def.Version}, {Key: key, Version: version}},
		Delete:     []meta.DeleteKv{{Key: oldLease}},
		Put:        []meta.PutKv{{Key: lease, Value: []byte("{}")}, {Key: key, Value: s.saved}},
	})
	if err != nil {
		return err
	}
	view = s.meta.View()
	held, isHeld := view.Get(lease)
	if !isHeld {
		return tableservice.Errorf(tableservice.Aborted, "another node has taken the capture over")
	}
	s.leaseVersion = held.Version
	return s.tables.load(view)
}

// resumeHistory keeps the anchor if the stream can begin there. Otherwise it reports that a new history needs a new slot, which is
// younger than the publication, and takes a new id for the buckets' positions.
func (s *progressStore) resumeHistory(ctx context.Context, c *connections, publication uint32) (needsSlot bool, err error) {
	if s.progress.Anchor != (anchor{}) {
		if err := s.checkHistory(ctx, c, publication); err != nil {
			return false, err
		}
	}
	s.progress.System = c.system.Identity
	s.progress.ServerVersion = c.version
	if s.progress.Anchor != (anchor{}) {
		return false, nil
	}
	oldSource, _ := s.progress.sourceKeys()
	s.progress.Source = rand.Uint64()
	s.progress.Identity = s.def.Identity
	s.progress.Publication = publication
	source, _ := s.progress.sourceKeys()
	s.saved = jobrecord.Encode(s.progress)
	return true, s.commit(ctx, meta.ChangeTables{
		Delete: []meta.DeleteKv{{Key: oldSource}},
		Put:    []meta.PutKv{{Key: source, Value: []byte("{}")}, {Key: progressKey(s.def.Name), Value: s.saved}},
	})
}

// checkHistory forgets the anchor if the stream cannot begin there. Other changes of the history show only in the stream.
func (s *progressStore) checkHistory(ctx context.Context, c *connections, publication uint32) error {
	slot, err := c.slotConn().Slot(ctx, s.def.Slot)
	if err != nil {
		return err
	}
	end, err := c.control.FlushedLSN(ctx)
	switch {
	case err != nil:
		return err
	case s.progress.Identity != s.def.Identity:
		return s.forgetHistory(ctx, "the source is another database")
	case s.progress.System != "" && s.progress.System != c.system.Identity:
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

func (s *progressStore) forgetHistory(ctx context.Context, reason historyError) error {
	s.log.Warn("the capture takes a new slot and repairs its tables", "reason", string(reason))
	for _, t := range s.tables.byName {
		t.repairAll(string(reason))
	}
	s.progress.Anchor = anchor{}
	s.progress.Released = 0
	s.progress.Checked = commit{}
	s.progress.Unseen = nil
	s.progress.Horizon = 0
	return s.save(ctx)
}

// advance moves the anchor to a position at which the catalog was checked, with a horizon from before that.
func (s *progressStore) advance(at *streamPosition, horizon pgsource.Horizon) {
	if s.progress.Anchor != at.last { // the horizon alone is not worth a write
		s.progress.Horizon = horizon
	}
	s.progress.Anchor = at.last
	s.progress.Checked = at.last.Commit
	s.progress.Unseen = at.unseen
}

// release moves the anchor without a check of the catalog, and gives up the WAL until end.
func (s *progressStore) release(at *streamPosition, end pgsource.LSN) {
	s.progress.Anchor = at.last
	s.progress.Unseen = at.unseen
	s.progress.Released = end
}

func (s *progressStore) noteSynced(request int64) { s.progress.Synced = request }
func (s *progressStore) forgetPlanned()           { s.progress.Planned = nil }

// save waits for the rounds, and then stores what has changed. The progress comes last, since it must not pass a change that a
// table has ignored before that table's state says so.
func (s *progressStore) save(ctx context.Context) error {
	if err := s.rounds.drain(ctx); err != nil {
		return err
	}
	command, err := s.tables.save(ctx, s.commit)
	if err != nil {
		return err
	}
	s.offsets.save(s.meta.View(), &command)
	if reencode(&s.saved, s.progress) {
		command.Put = append(command.Put, meta.PutKv{Key: progressKey(s.def.Name), Value: s.saved})
	}
	if len(command.Put)+len(command.Delete) == 0 {
		return nil
	}
	return s.commit(ctx, command)
}

// reencode reports whether a value differs from saved, which it replaces at once: if saving fails, the session ends.
func reencode(saved *[]byte, value any) bool {
	before := *saved
	*saved = jobrecord.Encode(value)
	return !bytes.Equal(before, *saved)
}

// commit changes the metadata if the session still has its lease.
func (s *progressStore) commit(ctx context.Context, command meta.ChangeTables) error {
	_, lease := s.progress.sourceKeys()
	command.ExpectKeys = []meta.ExpectedKey{{Key: lease, Version: s.leaseVersion}}
	return s.change(ctx, command)
}

func (s *Service) commit(ctx context.Context, command meta.ChangeTables) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	_, err := s.o.Meta.Do(ctx, command)
	return err
}

// confirmed returns the position up to which the source may forget its WAL.
func (p *progress) confirmed() pgsource.LSN { return max(p.Anchor.Commit.LSN, p.Released) }

// hasReleased reports whether a slot is past the anchor only because of a shutdown.
func (p *progress) hasReleased(slot pgsource.Slot) bool {
	return slot.Confirmed > p.Anchor.Commit.LSN && slot.Confirmed <= p.Released
}
