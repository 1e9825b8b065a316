package replay

import (
	"cmp"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// change is one row or delete of a record.
type change struct {
	// key is the encoded primary key.
	key     string
	deletes bool
}

// history collects the facts about the candidates of a sweep from what it is shown of the topic and the changelog. It does no I/O.
type history struct {
	order      order
	truncation *Position
	nextOffset func(partition int32) int64
	// nowMs is when the sweep began.
	nowMs int64

	candidates map[Position]*candidate
	// byKey and byRecordKey have an entry for each key of a candidate.
	byKey       map[string]*keyState
	byRecordKey map[string]*keyChanges
	// oldestMs is the earliest time of a candidate with a key.
	oldestMs int64
	// unstored has the records of the errors table that the table lacks. They supersede nothing.
	unstored       positionSet
	unknownUntilMs int64
	// unkeyed has the other records of which no known settings give the key.
	unkeyed          positionSet
	forgottenUntilMs int64
	// applied counts by key the changes that the replay's latest write has made, and that no record has been credited with.
	applied map[string]int
}

type candidate struct {
	changes []change
	// sum tells it from another record at its offset, after the partition has lost records.
	sum uint64
	// timestamp is the record's, and existedMs and marginMs are as in [facts].
	timestamp, existedMs, marginMs int64
	// rejectedMs is the earliest time at which the errors table's changelog has it, or 0. rejections is by how many its inserts there
	// exceed its deletes, so that time is of a replay if this is not positive.
	rejectedMs int64
	rejections int
	inTopic    bool
}

type keyState struct {
	changes keyChanges
	// upserts has those that commute, which changes leaves out. They hold back only deletes.
	upserts keyChanges
	// doubts and doubtfulUpserts are the same for the records that may have had the key.
	doubts, doubtfulUpserts keyChanges
	// expiredMs is when its row last expired, or 0.
	expiredMs int64
	// isReplayed means that an earlier attempt has changed the key, perhaps with a record that it did not get to count.
	isReplayed bool
}

func newHistory(order order, truncation *Position, nextOffset func(int32) int64, nowMs int64) *history {
	return &history{
		order: order, truncation: truncation, nextOffset: nextOffset, nowMs: nowMs, oldestMs: math.MaxInt64,
		candidates: map[Position]*candidate{}, byKey: map[string]*keyState{}, byRecordKey: map[string]*keyChanges{},
		unstored: positionSet{}, unkeyed: positionSet{}, applied: map[string]int{},
	}
}

func positionOf(record *convert.Record) Position {
	return Position{Partition: record.Partition, Offset: record.Offset}
}

var sumSeed = maphash.MakeSeed()

func sumOf(record *convert.Record) uint64 {
	return maphash.Comparable(sumSeed, [3]uint64{uint64(record.Timestamp), maphash.Bytes(sumSeed, record.Key), maphash.Bytes(sumSeed, record.Value)})
}

// existedMs returns a candidate's timestamp, or -1 if that is in the future and so says nothing of when it was produced.
func (h *history) existedMs(record *convert.Record) int64 {
	if record.Timestamp > h.nowMs {
		return -1
	}
	return record.Timestamp
}

// addCandidate takes a record of the sweep. All of them come before anything else is shown.
func (h *history) addCandidate(record *convert.Record, changes []change) {
	h.candidates[positionOf(record)] = &candidate{changes: changes, sum: sumOf(record), timestamp: record.Timestamp, existedMs: h.existedMs(record)}
	if len(changes) == 0 {
		return
	}
	h.oldestMs = min(h.oldestMs, max(h.existedMs(record), 0))
	if record.Key != nil {
		h.byRecordKey[string(record.Key)] = &keyChanges{}
	}
	for _, c := range changes {
		h.byKey[c.key] = &keyState{}
	}
}

// sawRejection takes a change of the errors table.
func (h *history) sawRejection(r rejection) {
	switch c := h.candidates[r.Position]; {
	case c == nil || c.timestamp != r.timestamp:
	case r.isDelete:
		c.rejections--
	default:
		c.rejections++
		c.rejectedMs = min(cmp.Or(c.rejectedMs, r.commitMs), r.commitMs)
	}
}

// maxClockLeadMs is how far a producer's clock is assumed to run ahead at most. A topic refuses more by default.
const maxClockLeadMs = 60 * 60 * 1000

// correctTimes follows the changes of the errors table, and precedes the topic and the table's changelog. A timestamp is trusted only
// if the record's first rejection is known and came after it.
func (h *history) correctTimes() {
	for _, c := range h.candidates {
		isPlausible := c.existedMs >= 0 && (c.rejectedMs == 0 || c.existedMs <= c.rejectedMs)
		hasFirstRejection := c.rejections > 0
		switch {
		case len(c.changes) == 0, isPlausible && hasFirstRejection:
			continue
		case hasFirstRejection:
			c.existedMs = c.rejectedMs
		case !isPlausible:
			c.existedMs = -1
		}
		c.marginMs = maxClockLeadMs
		h.oldestMs = min(h.oldestMs, max(c.existedMs-c.marginMs, 0))
	}
}

// firstOffsets returns the least offset of a candidate with a key, for each partition that has one.
func (h *history) firstOffsets() map[int32]int64 {
	first := map[int32]int64{}
	for at, c := range h.candidates {
		if offset, known := first[at.Partition]; len(c.changes) > 0 && (!known || at.Offset < offset) {
			first[at.Partition] = at.Offset
		}
	}
	return first
}

// sawError takes each row of the errors table, before the topic is shown.
func (h *history) sawError(at Position, code reason.Code) {
	if code != reason.PartlyStored {
		h.unstored.add(at)
	}
}

// sawRecord takes a record of the topic.
func (h *history) sawRecord(record *convert.Record, keys storedKeys) {
	at := positionOf(record)
	c := h.candidates[at]
	isReplaced := c != nil && c.sum != sumOf(record)
	if c != nil && !isReplaced {
		c.inTopic = true
	}
	if h.unstored.has(at) && !isReplaced {
		return
	}
	if keys.isUnknown {
		h.unkeyed.add(at)
	}
	if standIn := h.byRecordKey[string(record.Key)]; keys.isUnknown && record.Key != nil && standIn != nil {
		standIn.addRecord(record)
	}
	h.noteStored(record, keys.certain)
	for _, c := range keys.doubtful {
		h.noteDoubt(c, recordChange{Position: at, timeMs: record.Timestamp})
	}
}

// unkeyedIn returns the last unkeyed record in each range of a batch that the ingestion has stored at a time.
func (h *history) unkeyedIn(ranges []protocol.SourceRange, storedMs int64) (found []recordChange) {
	for _, r := range ranges {
		if at, exists := h.unkeyed.lastIn(r); exists {
			found = append(found, recordChange{Position: at, timeMs: storedMs})
		}
	}
	return found
}

// noteDoubt takes a change that a record may have made.
func (h *history) noteDoubt(c change, record recordChange) {
	switch state := h.byKey[c.key]; {
	case state == nil:
	case h.commutes(c):
		state.doubtfulUpserts.add(record)
	default:
		state.doubts.add(record)
	}
}

func (h *history) commutes(c change) bool { return h.order == deletesInOrder && !c.deletes }

func (h *history) noteStored(record *convert.Record, changes []change) {
	for _, c := range changes {
		if state := h.byKey[c.key]; state != nil {
			h.listFor(state, c).addRecord(record)
		}
	}
}

func (h *history) listFor(state *keyState, c change) *keyChanges {
	if h.commutes(c) {
		return &state.upserts
	}
	return &state.changes
}

func (k *keyChanges) addRecord(record *convert.Record) {
	k.add(recordChange{Position: positionOf(record), timeMs: record.Timestamp})
}

func (k *keyChanges) add(record recordChange) {
	at := slices.IndexFunc(k.records, func(c recordChange) bool { return c.Partition == record.Partition })
	if at < 0 {
		k.records = append(k.records, record)
		return
	}
	latest := &k.records[at]
	latest.Offset = max(latest.Offset, record.Offset)
	latest.timeMs = max(latest.timeMs, record.timeMs)
}

// sawWrite takes a change that another writer than the ingestion has made.
func (h *history) sawWrite(c change, timeMs int64) {
	if state := h.byKey[c.key]; state != nil {
		list := h.listFor(state, c)
		list.writtenMs = max(list.writtenMs, timeMs)
	}
}

// sawExpiry takes the delete by which a row has expired. That is no newer write, so it supersedes nothing.
func (h *history) sawExpiry(key string, timeMs int64) {
	if state := h.byKey[key]; state != nil {
		state.expiredMs = max(state.expiredMs, timeMs)
	}
}

// sawGap takes a time up to which the changes of other writers cannot be shown.
func (h *history) sawGap(untilMs int64) { h.unknownUntilMs = max(h.unknownUntilMs, untilMs) }

// sawReplayed takes a change that this replay has made, with its latest write or in an earlier attempt.
func (h *history) sawReplayed(key string, byLatestWrite bool) {
	state := h.byKey[key]
	switch {
	case state == nil:
	case byLatestWrite:
		h.applied[key]++
	default:
		state.isReplayed = true
	}
}

// decide returns why a row of the errors table stays there, given what has been shown so far.
func (h *history) decide(row *Row) (why reason.Reason, stays bool) {
	f := facts{
		at: positionOf(&row.Record), producedMs: row.Record.Timestamp, last: row.Reason, nextOffset: h.nextOffset(row.Record.Partition),
		isRedacted: row.isRedacted, truncation: h.truncation, order: h.order, unknownUntilMs: h.unknownUntilMs, forgottenUntilMs: h.forgottenUntilMs,
	}
	f.existedMs = h.existedMs(&row.Record)
	if c := h.candidates[f.at]; c != nil {
		f.existedMs = c.existedMs
		f.marginMs = c.marginMs
		f.inTopic = c.inTopic
		for _, change := range c.changes {
			state := h.byKey[change.key]
			f.keys = append(f.keys, state.changes)
			f.doubts = append(f.doubts, state.doubts)
			f.expiredMs = max(f.expiredMs, state.expiredMs)
			if change.deletes {
				f.doubts = append(f.doubts, state.doubtfulUpserts)
				f.upsertsOfDeleted = append(f.upsertsOfDeleted, state.upserts)
			}
		}
	}
	if standIn := h.byRecordKey[string(row.Record.Key)]; standIn != nil && row.Record.Key != nil {
		f.recordKey = *standIn
	}
	return decide(f)
}

// outcome is what became of a record in a replay.
type outcome int

const (
	// kept means that it is in the new run of the errors table.
	kept outcome = iota
	moved
	// skipped means that it fits, but has changed no row.
	skipped
)

// settle returns what became of a record whose rows were sent to the table. The changelog has been shown since, and the records
// of a write come in their order. A bucket ignores a row whose key another writer or an expiry has changed meanwhile, or that
// loses by the table's merge rule.
func (h *history) settle(row *Row) (result outcome, why reason.Reason) {
	c := h.candidates[positionOf(&row.Record)]
	if c == nil || len(c.changes) == 0 {
		return moved, why
	}
	applied := 0
	wasReplayed := false
	hasJustExpired := false
	for _, change := range c.changes {
		if h.applied[change.key] > 0 {
			h.applied[change.key]--
			applied++
		}
		wasReplayed = wasReplayed || h.byKey[change.key].isReplayed
		hasJustExpired = hasJustExpired || h.byKey[change.key].expiredMs >= h.nowMs
	}
	why, stays := h.decide(row)
	if hasJustExpired && !stays {
		why, stays = reason.Newf(reason.OrderUnknown, "not replayed: its row expired during the replay; replay it again"), true
	}
	h.noteStored(&row.Record, c.changes)
	switch {
	case stays && applied == 0:
		return kept, why
	case stays && applied < len(c.changes):
		return kept, reason.ForPartlyStored("another writer changed one of its keys during the replay")
	case applied > 0 || wasReplayed:
		return moved, reason.Reason{}
	}
	return skipped, reason.Reason{}
}

// positionSet has a bit for each position, in words of 64 offsets.
type positionSet map[Position]uint64

func (s positionSet) add(at Position) {
	s[Position{Partition: at.Partition, Offset: at.Offset >> 6}] |= 1 << (at.Offset & 63)
}

func (s positionSet) has(at Position) bool {
	return s[Position{Partition: at.Partition, Offset: at.Offset >> 6}]&(1<<(at.Offset&63)) != 0
}

func (s positionSet) lastIn(r protocol.SourceRange) (at Position, exists bool) {
	for word := r.Last >> 6; word >= r.First>>6 && len(s) > 0; word-- {
		set := s[Position{Partition: r.Partition, Offset: word}]
		if word == r.Last>>6 {
			set &= math.MaxUint64 >> (63 - r.Last&63)
		}
		if set != 0 {
			at = Position{Partition: r.Partition, Offset: word<<6 + int64(bits.Len64(set)) - 1}
			return at, at.Offset >= r.First
		}
	}
	return Position{}, false
}
