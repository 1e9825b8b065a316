package tier

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// copyQuantum is how many bytes a partition copies before the others get their turn.
const copyQuantum = 1 << 30

// pass is one round of maintenance of one replica.
type pass struct {
	replica *replica
	policy  policy
	files   *kafkalog.Log
	nowMs   int64
	sealed  []kafkalog.SegmentExport // that consumers can read to their end
	more    bool                     // segments are left to copy
}

// maintain rolls, expires, copies and deletes what is due, and reports whether it left work for another round.
func (r *replica) maintain(ctx context.Context) (more bool, err error) {
	c := r.log.Config()
	if !c.RemoteStorageEnable {
		return false, r.disable(ctx)
	}
	p := &pass{replica: r, policy: policyOf(c), files: r.log.Segments(), nowMs: r.manager.o.Now().UnixMilli()}
	if err := p.survey(); err != nil {
		return false, err
	}
	if r.manager.o.Leads(r.log) {
		err = p.lead(ctx, !c.RemoteLogCopyDisable)
		p.measureLag()
		if r.manifest.Load() == nil {
			return false, err // asking the store again would fail again
		}
	} else {
		r.lagBytes.Store(0)
	}
	return p.more, errors.Join(err, p.deleteLocal(ctx))
}

// survey seals an active segment that has outlived local retention, and finds the segments that may be copied.
func (p *pass) survey() error {
	active, err := p.files.ActiveSegmentExport()
	if err != nil {
		return err
	}
	last := span{1, active.Size, localTimestamp(active.MaxTimestamp, active.LastModified, p.nowMs)}
	if p.policy.local.exceeded([]span{last}, active.Size, p.nowMs, kafkalog.Hold{}) > 0 {
		_, err = p.files.Roll()
	}
	// A failure does not end the pass: on a full disk, deleting older segments still helps.
	p.replica.manager.report(failing.OfPartition(failing.Retention, p.replica.log.String()), err)
	visible, err := p.replica.log.ListOffset(context.Background(), partition.Latest, partition.ReadCommitted)
	if err != nil {
		return err
	}
	p.sealed, err = p.files.TierableSegments()
	p.sealed = slices.DeleteFunc(p.sealed, func(s kafkalog.SegmentExport) bool { return s.LastOffset >= visible.Offset })
	return err
}

func (p *pass) measureLag() {
	var lag int64
	end := p.replica.manager.End(p.replica.log)
	for _, s := range p.sealed {
		if s.LastOffset >= end {
			lag += s.Size
		}
	}
	p.replica.lagBytes.Store(lag)
}

func (p *pass) lead(ctx context.Context, copies bool) error {
	saved, version, err := p.replica.manager.checkpoint(p.replica.key)
	if err != nil {
		return err
	}
	if version == 0 {
		if err := p.begin(ctx); err != nil {
			return errors.Join(err, p.expireUnlisted())
		}
	}
	// The previous leader may have expired objects before this replica heard of it. Local records are never dropped for
	// that: after an unclean election their offsets may be new.
	if err := p.replica.trim(min(saved.start, p.files.LocalLogStart())); err != nil {
		return err
	}
	f, err := p.replica.current(ctx)
	if err != nil {
		return errors.Join(err, p.expireUnlisted())
	}
	if err := p.replica.trim(p.expired(f, p.policy.total)); err != nil {
		return err
	}
	if f, err = p.record(ctx, f); err != nil {
		return err
	}
	f, err = p.deleteExpired(ctx, f)
	if err == nil {
		f, err = p.eraseDeleted(ctx, f)
	}
	if copies {
		err = errors.Join(err, p.copy(ctx, f))
	}
	return err
}

// begin writes the checkpoint before the first object, so that deleting the topic finds them all. Objects that exist
// without one have outlived the metadata. If they lead up to the local log, it is extended over them again: otherwise they
// would count as expired.
func (p *pass) begin(ctx context.Context) error {
	objects, err := p.replica.manager.list(ctx, p.replica.key)
	if err != nil {
		return err
	}
	local := p.files.FirstSegmentBase()
	start := local
	for _, s := range slices.Backward(objects) {
		if s.base < start && s.end >= start {
			start = s.base
		}
	}
	if start < local && p.files.LogStart() == local {
		if _, err := p.files.FollowLeaderLogStart(start); err != nil { // the one way to lower a log start
			return err
		}
	}
	_, err = p.replica.save(ctx, checkpoint{start: p.files.LogStart()})
	return err
}

func (r *replica) trim(start int64) (err error) {
	if start > r.log.Segments().LogStart() {
		_, err = r.log.Trim(start)
	}
	return err
}

// expireUnlisted applies total retention while the store cannot be listed, so that the disk does not fill. Objects that
// the last listing lacks only add to the size, but they may hold newer timestamps than the local segments.
func (p *pass) expireUnlisted() error {
	f, total := &manifest{}, p.policy.total
	if last := p.replica.manifest.Load(); last != nil {
		f = p.replica.newManifest(0, last.objects)
	}
	if f.reach(p.files.LogStart()) < p.files.FirstSegmentBase() {
		total.ms = -1
	}
	return p.replica.trim(p.expired(f, total))
}

// expired returns the log start that total retention asks for. Records that are in both places count once.
func (p *pass) expired(f *manifest, total limits) int64 {
	var spans []span
	size, local, covered := p.files.Size(), p.files.FirstSegmentBase(), int64(0)
	for _, s := range f.from(p.files.LogStart()) {
		if s.base >= local {
			break
		}
		if s.base < covered || s.end > local { // an overlap: counting too little never deletes too early
			s.bytes = 0
		}
		spans, size, covered = append(spans, span{min(s.end, local), s.bytes, s.maxTimestamp}), size+s.bytes, s.end
	}
	for _, s := range p.sealed {
		spans = append(spans, span{s.LastOffset + 1, s.Size, s.MaxTimestamp})
	}
	return total.exceeded(spans, size, p.nowMs, p.replica.log.Hold())
}

// record brings the checkpoint up to date with the log and the manifest.
func (p *pass) record(ctx context.Context, f *manifest) (*manifest, error) {
	want := checkpoint{start: p.files.LogStart(), end: f.reach(p.files.LocalLogStart())}
	if saved, version, err := p.replica.manager.checkpoint(p.replica.key); err != nil || (version != 0 && saved == want) {
		return f, err
	}
	version, err := p.replica.save(ctx, want)
	if err != nil {
		return f, err
	}
	f = p.replica.newManifest(version, f.objects)
	p.replica.manifest.Store(f)
	return f, nil
}

func (r *replica) save(ctx context.Context, c checkpoint) (version uint64, err error) {
	view := r.manager.o.Meta.View()
	// Without tiering there is no leader to fence out, and the checkpoint is what gets a late upload deleted.
	if !topicDeleted(view, r.key) && r.log.Config().RemoteStorageEnable && !r.leadsIn(view) {
		return 0, partition.ErrNotLeader
	}
	saved, _ := view.Get(r.key)
	return r.swap(ctx, saved.Version, c.encode())
}

// leadsIn reports whether this replica leads, and a view has no later leader epoch. A checkpoint that is replaced only at
// that view's version is then none of a later leader.
func (r *replica) leadsIn(view *meta.State) bool {
	t, exists := view.TopicByID(r.log.TopicID())
	if !exists || errors.Is(r.log.CheckLeaderEpoch(t.LeaderEpoch(r.log.Index())), partition.ErrUnknownLeaderEpoch) {
		return false
	}
	return r.manager.o.Leads(r.log)
}

// swap replaces the checkpoint if it is at the expected version.
func (r *replica) swap(ctx context.Context, expected uint64, value []byte) (version uint64, err error) {
	result, err := r.manager.propose(ctx, meta.CasKv{Key: r.key, Expected: expected, Value: value})
	if err != nil {
		return 0, err
	}
	if !result.Swapped {
		return 0, partition.ErrNotLeader // if it still leads, the next round starts from the other checkpoint
	}
	return result.Version, nil
}

func (m *Manager) propose(ctx context.Context, c meta.Command) (meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return m.o.Meta.Do(ctx, c)
}

// deleteExpired deletes the objects below the recorded log start.
func (p *pass) deleteExpired(ctx context.Context, f *manifest) (*manifest, error) {
	saved, _, err := p.replica.manager.checkpoint(p.replica.key)
	start := min(saved.start, p.files.LogStart())
	if err != nil || len(f.objects) == 0 || f.objects[0].base >= start {
		return f, err
	}
	var expired, kept []segment
	for _, s := range f.objects {
		if s.end <= start {
			expired = append(expired, s)
		} else {
			kept = append(kept, s)
		}
	}
	if err := p.replica.manager.deleteObjects(ctx, expired); err != nil {
		return f, err
	}
	f = p.replica.newManifest(f.version, kept)
	p.replica.manifest.Store(f)
	return f, nil
}

func (m *Manager) deleteObjects(ctx context.Context, objects []segment) error {
	for part := range slices.Chunk(objects, objstore.MaxPage) {
		keys := make([]string, len(part))
		for i, s := range part {
			keys[i] = s.key
		}
		if err := m.call(ctx, func(ctx context.Context, s objstore.Store) error { return s.Delete(ctx, keys...) }); err != nil {
			return err
		}
		m.o.Events.Deleted(len(keys))
	}
	return nil
}

// due returns the end of the local segments that exceed the limits.
func (p *pass) due(l limits) int64 {
	first := p.files.FirstSegmentBase()
	p.sealed = slices.DeleteFunc(p.sealed, func(s kafkalog.SegmentExport) bool { return s.BaseOffset < first })
	return l.exceeded(localSpans(p.sealed, p.nowMs), p.files.Size(), p.nowMs, kafkalog.Hold{})
}

// copy uploads the segments that are due, oldest first, and records each before the next.
func (p *pass) copy(ctx context.Context, f *manifest) error {
	due, budget := p.due(p.policy.copyLag), int64(copyQuantum)
	for _, local := range p.sealed {
		from := f.reach(p.files.LocalLogStart())
		if local.LastOffset < from {
			continue
		}
		if local.LastOffset >= due || !p.replica.manager.o.Leads(p.replica.log) {
			break
		}
		p.more = budget <= 0
		if p.more {
			break
		}
		s, err := p.replica.upload(ctx, local, from)
		if err != nil {
			p.replica.manifest.Store(p.replica.newManifest(0, f.objects)) // the object may exist all the same: list again
			return err
		}
		p.replica.manager.o.Events.Copied(s.bytes)
		budget -= s.bytes
		if f, err = p.record(ctx, p.replica.newManifest(f.version, withSegment(f.objects, s))); err != nil {
			return err
		}
	}
	return nil
}

// withSegment returns a copy of a listing with one more object.
func withSegment(objects []segment, s segment) []segment {
	objects = append(slices.Clone(objects), s)
	slices.SortFunc(objects, func(a, b segment) int { return cmp.Compare(a.key, b.key) })
	return objects
}

// deleteLocal applies local retention to the segments whose copy is both recorded and seen in the store.
func (p *pass) deleteLocal(ctx context.Context) error {
	target := min(p.due(p.policy.local), p.replica.manager.End(p.replica.log))
	if len(p.sealed) == 0 || target <= p.sealed[0].LastOffset {
		return nil
	}
	f, err := p.replica.current(ctx)
	if err != nil {
		return err
	}
	return p.replica.log.DeleteLocal(min(target, f.reach(p.files.LocalLogStart())))
}

// disable ends the tiering of a partition. Turning it off had to be confirmed with remote.log.delete.on.disable, so the stored
// change is the decision, whatever has become of that setting since.
func (r *replica) disable(ctx context.Context) error {
	view := r.manager.o.Meta.View()
	if t, exists := view.TopicByID(r.log.TopicID()); exists && r.manager.o.Enabled(view, t) {
		return nil // the log has yet to get its new settings
	}
	if err := r.log.Segments().AbandonTier(); err != nil || !r.leadsIn(view) {
		return err
	}
	return r.manager.purge(ctx, view, r.key)
}

// purge deletes a partition's objects and then its checkpoint, given a view in which it is deleted or not tiered. An upload that
// ends later writes the checkpoint again, which brings another purge.
//
// This node may sleep at any step, while another finishes the purge, tiering is turned on again, and new objects are uploaded. That
// needs a new checkpoint. So if the view's checkpoint is still there after the listing, none of the listed objects is such a one.
func (m *Manager) purge(ctx context.Context, view *meta.State, key string) error {
	saved, exists := view.Get(key)
	if !exists {
		return nil
	}
	objects, err := m.list(ctx, key)
	if err != nil {
		return err
	}
	confirmed, err := m.propose(ctx, meta.CasKv{Key: key, Expected: saved.Version, Value: saved.Value})
	if err != nil || !confirmed.Swapped {
		return err // the next round starts from the other checkpoint
	}
	if err := m.deleteObjects(ctx, objects); err != nil {
		return err
	}
	return m.deleteCheckpoint(ctx, key, confirmed)
}

// deleteCheckpoint deletes a checkpoint unless it has been written since it was confirmed. Its value cannot tell that: if tiering
// begins again with the same segments, the new checkpoint has the same offsets.
func (m *Manager) deleteCheckpoint(ctx context.Context, key string, confirmed meta.Result) error {
	command := meta.ChangeTables{
		ExpectKeys: []meta.ExpectedKey{{Key: key, Version: confirmed.Version}},
		Delete:     []meta.DeleteKv{{Key: key}},
	}
	_, err := m.propose(ctx, command)
	if errors.Is(err, meta.ConfigConflict) {
		return nil // the next round starts from the other checkpoint
	}
	return err
}
