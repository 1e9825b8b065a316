package capture

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// historyError says why the stream does not continue what the tables have.
type historyError string

func (e historyError) Error() string { return string(e) }

const errRestored = historyError("the source's history has changed, as after a restore or a failover")

// follower is a session's place in the stream.
type follower struct {
	// current is the open transaction, sum its checksum, and marker the content of its message.
	current commit
	sum     uint32
	marker  string
	// sequence is the number of the last change or message, and last is the last transaction that had one.
	sequence int64
	last     anchor
	// expectsAnchor holds until the saved anchor has come again. Changes count only while hasAnchor holds.
	expectsAnchor, hasAnchor bool
	// ahead has the checksums that buckets have for the numbers after sequence. They were stored by an earlier session.
	ahead map[int64]uint32
	// unseen has the transactions that no snapshot is known to show.
	unseen []uint32

	relations map[uint32]*relation
	// announced is the relation of the message before, if that was its description.
	announced uint32

	decoded pgsource.RowChange
	texts   [][]byte
	scratch []byte
	memory  arena
	hash    pgsource.RowHash
}

func (c commit) checksum() uint32 {
	b := binary.LittleEndian.AppendUint64(nil, uint64(c.LSN))
	b = binary.LittleEndian.AppendUint32(b, c.Xid)
	return crc32.ChecksumIEEE(binary.LittleEndian.AppendUint64(b, uint64(c.TimeMicros)))
}

func (f *follower) point() point {
	return point{position: f.sequence << positionBits, sum: f.sum, timeMs: f.current.TimeMicros / 1000}
}

// count numbers a change or message. Whatever the capture selects, the same stream gets the same numbers.
func (f *follower) count() error {
	f.sequence++
	if f.sequence == maxSequence {
		return historyError("the capture has run out of numbers for changes")
	}
	if len(f.ahead) == 0 {
		return nil
	}
	if sum, isStored := f.ahead[f.sequence]; isStored && sum != f.sum {
		return errRestored
	}
	delete(f.ahead, f.sequence)
	return nil
}

// handle takes one message of pgoutput.
func (s *session) handle(ctx context.Context, message []byte) error {
	announced := s.announced
	s.announced = 0
	if pgsource.IsRowChange(message) {
		if !s.hasAnchor {
			return nil
		}
		if err := s.decoded.Decode(message); err != nil {
			return err
		}
		if err := s.count(); err != nil {
			return err
		}
		return s.handleRow(ctx, &s.decoded)
	}
	parsed, err := pglogrepl.Parse(message)
	if err != nil {
		return fmt.Errorf("a message from pgoutput: %w", err)
	}
	switch m := parsed.(type) {
	case *pglogrepl.BeginMessage:
		return s.handleBegin(commit{LSN: m.FinalLSN, Xid: m.Xid, TimeMicros: m.CommitTime.UnixMicro()})
	case *pglogrepl.CommitMessage:
		return s.handleCommit(ctx)
	case *pglogrepl.TypeMessage:
		s.announced = announced
	case *pglogrepl.RelationMessage:
		return s.handleRelation(ctx, m, announced)
	case *pglogrepl.TruncateMessage:
		if s.hasAnchor {
			return s.handleTruncate(ctx, m.RelationIDs)
		}
	case *pglogrepl.LogicalDecodingMessage:
		if m.Transactional {
			s.marker = pgsource.Marker(m)
		}
		if m.Transactional && s.hasAnchor {
			return s.count()
		}
	}
	return nil
}

func (s *session) handleBegin(c commit) error {
	if s.expectsAnchor && c != s.progress.Anchor.Commit {
		return errRestored
	}
	s.current = c
	s.boundary.isInTransaction = true
	s.sum = c.checksum()
	s.marker = ""
	s.unseen = append(s.unseen, c.Xid)
	return nil
}

func (s *session) handleCommit(ctx context.Context) error {
	isFirstMarker := s.marker != "" && s.marker == s.firstMarker
	switch {
	case s.expectsAnchor:
		s.expectsAnchor = false
		s.hasAnchor = true
	case !s.hasAnchor && isFirstMarker: // a new history begins here
		s.hasAnchor = true
		s.last = anchor{Commit: s.current}
	case s.sequence > s.last.Sequence:
		s.last = anchor{Commit: s.current, Sequence: s.sequence}
	}
	if err := s.endTransaction(ctx); err != nil {
		return err
	}
	switch {
	case s.marker == "":
		return nil
	case isFirstMarker || s.isLive:
		// Whatever an earlier session has stored was committed before this one's markers.
		if len(s.ahead) > 0 {
			return errRestored
		}
	}
	switch {
	case isFirstMarker:
		return s.goLive(ctx)
	case s.marked[s.marker] != nil:
		r := s.marked[s.marker]
		delete(s.marked, s.marker)
		return s.reachChunk(ctx, r)
	case s.marker == s.syncMarker:
		return s.reachSync(ctx)
	}
	return nil
}

func (s *session) handleRow(ctx context.Context, row *pgsource.RowChange) error {
	r := s.relations[row.Relation]
	if r == nil {
		return fmt.Errorf("pgoutput has sent a change of the relation %d without its description", row.Relation)
	}
	for _, values := range [][]pgsource.Value{row.Old, row.New} {
		if len(values) != 0 && len(values) != len(r.message.Columns) {
			return fmt.Errorf("pgoutput has sent a row of %s.%s that does not match its description", r.message.Namespace, r.message.RelationName)
		}
	}
	for _, t := range s.byRelation[row.Relation] {
		if err := s.flushChunk(ctx, t); err != nil {
			return err
		}
		if t.target == nil {
			continue
		}
		if err := s.takeRow(ctx, t, r.mappingFor(t), row); err != nil {
			return err
		}
	}
	if s.rounds.isFull() {
		return s.startRound(ctx)
	}
	return nil
}

func (s *session) takeRow(ctx context.Context, t *table, r *mapping, row *pgsource.RowChange) error {
	changes, n, err := s.convert(r, row)
	if value, isMisfit := errors.AsType[*misfit](err); isMisfit {
		s.takeMisfit(t, value)
		return nil
	}
	if err != nil { // storing the rest of the row would show null for the values that are not known
		t.repairAll("changes came with other columns than the catalog has")
		t.Repair.retryAfter = time.Now().Add(retryInterval)
		s.readTimer.Reset(retryInterval)
		return nil
	}
	for i := range changes[:n] {
		c := &changes[i]
		c.position = s.point().position + int64(i)
		c.sum = s.sum
		t.Repair.noteStreamed(r.layout, c)
		switch {
		case t.Repair == nil:
		case t.Repair.isRefilling() && (c.isDelete || c.omitted != nil):
			t.noteUnfilled(t.target.keyOf(c.row))
		case c.movedFrom != "":
			t.Repair.noteMove(c.movedFrom, t.target.keyOf(c.row))
			t.isDirty = true
		case c.omitted != nil && !c.isDelete:
			key := t.target.keyOf(c.row)
			t.Repair.noteUpdate(key, t.reading != nil)
			t.Suspended.noteUpdate(key, false)
			t.isDirty = true
		}
		s.rounds.add(t, *c)
	}
	if len(row.New) > 0 {
		t.noteLabels(r, row.New, s.current.Xid)
	}
	for i := range changes[:n] {
		if err := s.noteChange(ctx, t, &changes[i]); err != nil {
			return err
		}
	}
	return nil
}

var (
	errNoKey        = errors.New("the change lacks its key")
	errOtherColumns = errors.New("the change has other columns than the catalog")
)

// convert returns the n changes for a row of the stream: an upsert, a delete, or both if the key has changed.
func (s *session) convert(r *mapping, row *pgsource.RowChange) (changes [2]change, n int, err error) {
	if !r.agrees {
		return changes, 0, errOtherColumns
	}
	l := r.layout
	s.texts = slices.Grow(s.texts[:0], len(l.columns))[:len(l.columns)]
	if l.isMultiset() {
		return s.convertMultiset(r, row)
	}
	oldKey := ""
	if len(row.Old) > 0 {
		clear(s.texts)
		for _, field := range l.key {
			s.texts[field] = r.fixed[field]
			if at := r.positions[field]; at >= 0 {
				s.texts[field] = row.Old[at].Text
			}
		}
		if err := s.convertTexts(l); err != nil {
			return changes, 0, err
		}
		oldKey = l.keyOf(s.scratch)
	}
	if len(row.New) > 0 {
		upsert := &changes[0]
		upsert.omitted = s.collectTexts(r, row)
		if err := s.convertTexts(l); err != nil {
			return changes, 0, err
		}
		upsert.row = s.memory.copy(s.scratch)
		n++
		if oldKey == "" || oldKey == l.keyOf(upsert.row) {
			return changes, n, nil
		}
		if upsert.omitted != nil {
			upsert.movedFrom = oldKey
		}
	}
	if oldKey == "" {
		return changes, 0, errNoKey
	}
	changes[n] = l.deletion(oldKey, s.point().timeMs)
	return changes, n + 1, nil
}

// collectTexts puts the new values into texts, and returns the fields that are omitted, or nil.
func (s *session) collectTexts(r *mapping, row *pgsource.RowChange) (omitted []byte) {
	for field, at := range r.positions {
		s.texts[field] = nil
		switch {
		case at < 0:
			s.texts[field] = r.fixed[field]
		case !row.New[at].IsUnchanged:
			s.texts[field] = row.New[at].Text
		case len(row.Old) > 0 && row.Old[at].Text != nil: // a large key, or REPLICA IDENTITY FULL
			s.texts[field] = row.Old[at].Text
		default:
			if omitted == nil {
				omitted = make([]byte, protocol.OmittedBytes(len(r.positions)))
			}
			bitutil.SetBit(omitted, field)
		}
	}
	return omitted
}

// convertTexts turns texts into the row in scratch.
func (s *session) convertTexts(l *layout) (err error) {
	for _, field := range l.key {
		if s.texts[field] == nil {
			return errNoKey
		}
	}
	s.scratch, err = l.appendRow(s.scratch[:0], s.texts)
	return err
}

func (s *session) handleTruncate(ctx context.Context, oids []uint32) error {
	if err := s.count(); err != nil {
		return err
	}
	truncated := map[*table]int{}
	for _, oid := range oids {
		for _, t := range s.byRelation[oid] {
			if err := s.flushChunk(ctx, t); err != nil {
				return err
			}
			if t.target != nil {
				truncated[t]++
			}
		}
	}
	for t, n := range truncated {
		if t.target == nil { // a round has just stopped it
			continue
		}
		if t.reading != nil {
			t.reading.isVoid = true
		}
		t.Repair.stopCensus()
		if t.Repair.isRefilling() {
			t.repairAll("its source was truncated")
		}
		// The catalog may be newer than the stream, so the partitions must be the very same.
		source := t.Shape.Source
		isWhole := slices.Contains(oids, source.OID) || (n == len(source.Partitions) && t.Repair == nil)
		if source.HasInheritors() { // TRUNCATE ONLY leaves their rows
			isWhole = n == 1+len(source.Partitions) && t.Repair == nil
		}
		if isWhole {
			w := s.rounds.writeOf(t)
			w.truncates = true
			w.at = s.point()
		} else {
			t.repairSome("a partition was truncated", pass{IsSweep: true})
			s.readTimer.Reset(0)
		}
	}
	return s.startRound(ctx)
}
