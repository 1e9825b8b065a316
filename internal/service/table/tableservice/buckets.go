package tableservice

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Buckets opens single buckets as a [Source], and serves the actions on them: offsets, trims, seals and the tasks of a lake.
type Buckets struct {
	access     *Access
	nodes      *Nodes
	meta       *meta.Log
	tablets    *tablethost.Host
	topics     Topics          // may be nil
	lake       Lake            // may be nil
	statistics *logstats.Cache // may be nil
	now        func() time.Time
}

// ListOffsets finds an offset in a bucket that this node leads.
func (s *Buckets) ListOffsets(ctx context.Context, body flightrpc.ListOffsets) (result flightrpc.Offset, err error) {
	table, err := s.access.tableOf(ctx, flightrpc.ActionListOffsets, body.Bucket)
	if err != nil {
		return result, err
	}
	if body.Spec.Kind == sealedEndKind && body.Spec.Timestamp == nil {
		result.Offset, err = s.sealedEnd(ctx, body.Bucket)
		return result, err
	}
	log, err := s.openSource(ctx, body.Bucket)
	switch spec := body.Spec; {
	case err != nil:
	case spec.Kind == "earliest" && spec.Timestamp == nil:
		result.Offset = log.State().LogStart
	case spec.Kind == "latest" && spec.Timestamp == nil:
		result.Offset = log.State().HighWatermark
	case spec.Kind == uploadedKind && spec.Timestamp == nil && table != nil:
		result.Offset, err = s.upload(ctx, body.Bucket)
	case spec.Kind == heldEndKind && spec.Timestamp == nil:
		if topic, ok := log.(Transactional); ok {
			result.Offset = topic.HeldEnd()
		}
	case spec.Kind == "timestamp" && spec.Timestamp != nil:
		warning.AddAll(ctx, changelogWarnings(table, spec.Timestamp, nil))
		result.Offset, err = log.OffsetForTimestamp(ctx, *spec.Timestamp)
	default:
		err = invalid(`the kind of offset is "earliest", "latest", or "timestamp" with a timestamp`)
	}
	return result, err
}

// heldEndKind makes list_offsets return [Transactional.HeldEnd]. Nodes use it.
const heldEndKind = "held_end"

// HeldEnd is [Transactional.HeldEnd] for a partition that any node leads. It is 0 if that node's release cannot tell.
func (s *Buckets) HeldEnd(ctx context.Context, b protocol.Bucket) (int64, error) {
	body := flightrpc.ListOffsets{Bucket: b, Spec: flightrpc.OffsetSpec{Kind: heldEndKind}}
	result, err := callLeader(ctx, s.nodes, b, flightrpc.ActionListOffsets, body, s.ListOffsets)
	if err != nil && KindOf(err) == Invalid {
		return 0, nil
	}
	return result.Offset, err
}

// DescribeBucket returns the offsets and size of a bucket that this node leads.
func (s *Buckets) DescribeBucket(ctx context.Context, body flightrpc.OnBucket) (protocol.BucketState, error) {
	if _, err := s.access.tableOf(ctx, flightrpc.ActionDescribeBucket, body.Bucket); err != nil {
		return protocol.BucketState{}, err
	}
	return s.stateAt(ctx, nil, body.Bucket)
}

// stateWithUsage returns the state of a bucket that this node leads, with its size in the object store.
func (s *Buckets) stateWithUsage(b protocol.Bucket, source Source) protocol.BucketState {
	state := source.State()
	if b.Topic == "" {
		state.LiveBytes, state.StoredBytes = s.tablets.Usage(bucketID(b), state.Bytes)
		if open, _ := s.tablets.Peek(bucketID(b)); open != nil && open.KV != nil {
			state.Unapplied = max(state.HighWatermark-open.KV.Applied(), 0)
		}
		state.LastCommit = tablecatalog.LastCommit(s.meta.View(), meta.TableID(b.Table)) // after the offsets, so that it covers their rows
	}
	return state
}

// FindLeader returns a bucket's leader. For a dropped partition that is this node, which takes its late batches.
func (s *Buckets) FindLeader(ctx context.Context, body flightrpc.OnBucket) (protocol.Node, error) {
	if _, err := s.access.tableOf(ctx, flightrpc.ActionFindLeader, body.Bucket); err != nil {
		return protocol.Node{}, err
	}
	leader, err := s.nodes.leader(body.Bucket)
	if s.access.dropped(body.Bucket) {
		leader, err = s.nodes.node(s.nodes.self()), nil
	}
	return s.nodes.relative(leader), err
}

// Trim deletes the log below an offset of a bucket that this node leads.
func (s *Buckets) Trim(ctx context.Context, body flightrpc.Trim) (protocol.BucketState, error) {
	t, err := s.access.tableOf(ctx, flightrpc.ActionTrim, body.Bucket)
	if err != nil {
		return protocol.BucketState{}, err
	}
	if err := checkNotRebuilding(t); err != nil {
		return protocol.BucketState{}, err
	}
	log := &bucketSource{buckets: s, id: bucketID(body.Bucket)}
	if err := log.refresh(ctx); err != nil {
		return protocol.BucketState{}, s.nodes.redirect(body.Bucket, err)
	}
	if state := s.withHistory(log).State(); !t.Keyed() && state.LogStart < body.Offset && body.Offset <= state.HighWatermark {
		if err := s.access.catalog.NoteEdit(ctx, t.ID, tablecatalog.Trimmed); err != nil {
			return protocol.BucketState{}, err
		}
	}
	s.access.audit(ctx, "trim table", t.Name, fmt.Sprintf("bucket %s below offset %d", body.Bucket, body.Offset))
	err = log.use(ctx, func(open *tablethost.Bucket) error { return open.Trim(ctx, body.Offset) })
	return s.stateWithUsage(body.Bucket, s.withHistory(log)), err
}

// BucketState is [Buckets.DescribeBucket] for a bucket that any node leads.
func (s *Buckets) BucketState(ctx context.Context, b protocol.Bucket) (state protocol.BucketState, err error) {
	if _, err := s.access.tableOf(ctx, flightrpc.ActionDescribeBucket, b); err != nil {
		return state, err
	}
	err = s.nodes.atLeader(ctx, b, func(peer Peer) (err error) {
		state, err = s.stateAt(ctx, peer, b)
		return err
	})
	return state, err
}

// stateAt asks a peer, or this node if that is nil.
func (s *Buckets) stateAt(ctx context.Context, peer Peer, b protocol.Bucket) (protocol.BucketState, error) {
	if peer != nil {
		return peer.DescribeBucket(ctx, b)
	}
	if err := s.settleIfLocked(ctx, b); err != nil {
		return protocol.BucketState{}, err
	}
	source, err := s.openSource(ctx, b)
	if err != nil {
		return protocol.BucketState{}, err
	}
	return s.stateWithUsage(b, source), nil
}

// OffsetForTimestamp returns the first offset that is not older than a time in ms since 1970, in a bucket that any node leads.
func (s *Buckets) OffsetForTimestamp(ctx context.Context, b protocol.Bucket, ms int64) (offset int64, err error) {
	if _, err := s.access.tableOf(ctx, flightrpc.ActionListOffsets, b); err != nil {
		return 0, err
	}
	err = s.nodes.atLeader(ctx, b, func(peer Peer) (err error) {
		offset, err = s.offsetAt(ctx, peer, b, ms)
		return err
	})
	return offset, err
}

// offsetAt asks a peer, or this node if that is nil.
func (s *Buckets) offsetAt(ctx context.Context, peer Peer, b protocol.Bucket, ms int64) (int64, error) {
	if peer != nil {
		return peer.OffsetForTimestamp(ctx, b, ms)
	}
	source, err := s.openSource(ctx, b)
	if err != nil {
		return 0, err
	}
	return source.OffsetForTimestamp(ctx, ms)
}

// openSource returns a bucket or topic partition that this node leads.
func (s *Buckets) openSource(ctx context.Context, b protocol.Bucket) (Source, error) {
	if b.Topic == "" {
		if err := s.access.lease.Check(ctx); err != nil {
			return nil, err
		}
		source := &bucketSource{buckets: s, id: bucketID(b)}
		return s.withHistory(source), s.nodes.redirect(b, source.refresh(ctx))
	}
	switch leader, err := s.nodes.leader(b); {
	case err != nil:
		return nil, err
	case leader.ID != s.nodes.self():
		return nil, &NotLeaderError{b, leader}
	}
	return s.topics.Open(ctx, b.Topic, b.Bucket)
}

// HighWatermark returns the end of a bucket that any node leads. It does not open an idle one, whose end is as of this node's
// metadata.
func (s *Buckets) HighWatermark(ctx context.Context, id meta.BucketID) (int64, error) {
	view := s.meta.View()
	b, exists := view.Bucket(id)
	if stream, _ := view.Stream(b.Stream); exists && !stream.Opened {
		return stream.End, nil
	}
	state, err := s.BucketState(ctx, WireBucket(id))
	return state.HighWatermark, err
}

// BeginWholeRead is [Access.BeginWholeRead], for those who read up to each [Buckets.HighWatermark].
func (s *Buckets) BeginWholeRead(ctx context.Context, t *tablecatalog.Table) (isWhole func(context.Context) bool, _ error) {
	return s.access.BeginWholeRead(ctx, t)
}

// LogStart returns the offset from which a bucket's log has the rows. Those before it, if any, are only in the lake.
func (s *Buckets) LogStart(ctx context.Context, id meta.BucketID) (int64, error) {
	state, err := s.BucketState(ctx, WireBucket(id))
	if err != nil {
		return 0, err
	}
	extent, err := tablethost.ExtentOf(s.meta.View(), id)
	return max(state.LogStart, extent.Evicted), err
}

// SealBucket returns where a bucket of a sealed table ends. This node must lead it.
func (s *Buckets) SealBucket(ctx context.Context, body flightrpc.SealBucket) (flightrpc.SealedBucket, error) {
	t, err := s.access.tableOf(ctx, flightrpc.ActionSealBucket, body.Bucket)
	if err != nil {
		return flightrpc.SealedBucket{}, err
	}
	if t == nil || !t.Lifecycle.Phase.IsSealed() {
		return flightrpc.SealedBucket{}, Errorf(Aborted, "bucket %s is not sealed", body.Bucket)
	}
	final, rows, err := s.tablets.Final(ctx, bucketID(body.Bucket), t.Keyed())
	if err == nil && body.Close {
		err = s.tablets.CloseSealed(ctx, bucketID(body.Bucket))
	}
	result := flightrpc.SealedBucket{End: final.End, Rows: rows, ClientEnd: final.UnsourcedEnd}
	inheritedEnd := s.meta.View().InheritedEnd(bucketID(body.Bucket))
	for writer, offset := range final.LastBatches {
		if offset >= inheritedEnd {
			result.Writers = append(result.Writers, writer)
		}
	}
	for _, source := range final.Sources {
		result.Sources = append(result.Sources, source.Text())
	}
	return result, s.nodes.redirect(body.Bucket, err)
}

// SealAtLeader is [Buckets.SealBucket] for a bucket that any node leads.
func (s *Buckets) SealAtLeader(ctx context.Context, id meta.BucketID, closes bool) (flightrpc.SealedBucket, error) {
	body := flightrpc.SealBucket{Bucket: WireBucket(id), Close: closes}
	return callLeader(ctx, s.nodes, body.Bucket, flightrpc.ActionSealBucket, body, s.SealBucket)
}

// Sources returns the positions of the jobs that have written to a bucket which this node leads.
func (s *Buckets) Sources(ctx context.Context, body flightrpc.OnBucket) (result flightrpc.BucketSources, err error) {
	t, err := s.access.tableOf(ctx, flightrpc.ActionBucketSources, body.Bucket)
	if err != nil {
		return result, err
	}
	if t == nil {
		return result, invalid("bucket %s is not of a table", body.Bucket)
	}
	if err := s.access.lease.Check(ctx); err != nil {
		return result, err
	}
	now, _, err := s.tablets.Final(ctx, bucketID(body.Bucket), false)
	result.ClientEnd = now.UnsourcedEnd
	for _, source := range now.Sources {
		result.Sources = append(result.Sources, source.Text())
	}
	return result, s.nodes.redirect(body.Bucket, err)
}

// SourcesAtLeader is [Buckets.Sources] for a bucket that any node leads.
func (s *Buckets) SourcesAtLeader(ctx context.Context, id meta.BucketID) (flightrpc.BucketSources, error) {
	body := flightrpc.OnBucket{Bucket: WireBucket(id)}
	return callLeader(ctx, s.nodes, body.Bucket, flightrpc.ActionBucketSources, body, s.Sources)
}

// WriteLake does a task of a lake's owner for a bucket that this node leads.
func (s *Buckets) WriteLake(ctx context.Context, body flightrpc.WriteLake) (json.RawMessage, error) {
	t, err := s.access.tableOf(ctx, flightrpc.ActionWriteLake, body.Bucket)
	if err != nil {
		return nil, err
	}
	if t == nil || s.lake == nil {
		return nil, invalid("bucket %s has no lake", body.Bucket)
	}
	ctx, cancel := s.nodes.UntilStopped(ctx)
	defer cancel()
	result, err := s.lake.WriteBucket(ctx, bucketID(body.Bucket), body.Task)
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return result, s.nodes.redirect(body.Bucket, err)
}

// WriteLakeAtLeader is [Buckets.WriteLake] for a bucket that any node leads.
func (s *Buckets) WriteLakeAtLeader(ctx context.Context, id meta.BucketID, task json.RawMessage) (json.RawMessage, error) {
	body := flightrpc.WriteLake{Bucket: WireBucket(id), Task: task}
	return callLeader(ctx, s.nodes, body.Bucket, flightrpc.ActionWriteLake, body, s.WriteLake)
}
