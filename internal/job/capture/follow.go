package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// follower takes the stream's messages, and passes their changes to the rounds and the repairs. It owns the stream's descriptions
// of relations. Only the session's goroutine uses it.
type follower struct {
	conns    *connections
	position *streamPosition
	markers  *markers
	timers   *timers
	tables   *tableSet
	rounds   *rounds
	catalog  *catalogWatcher
	repairs  *repairer

	relations map[uint32]*relation
	// announced is the relation of the message before, if that was its description.
	announced uint32
	// marker is the content of the open transaction's message.
	marker string
	// awaited is the last position for which the source has asked for a reply.
	awaited pgsource.LSN
	// isMidBatch stays set if a failure has interrupted a batch.
	isMidBatch bool
	decoded    pgsource.RowChange
	converter  rowConverter
}

func (f *follower) handleBatch(ctx context.Context, batch [][]byte, isOpen bool) error {
	if !isOpen && pgsource.LacksPublication(f.conns.stream.Err()) {
		return historyError("the publication was missing for a while")
	}
	if !isOpen {
		return f.conns.stream.Err()
	}
	f.isMidBatch = true
	for _, message := range batch {
		if position, isRequest := pgsource.AwaitedPosition(message); isRequest {
			f.awaited = position
			f.timers.checkSoon() // which fails if the source shuts down
			continue
		}
		if err := f.handle(ctx, message); err != nil {
			return err
		}
	}
	f.isMidBatch = false
	return nil
}

// handle takes one message of pgoutput.
func (f *follower) handle(ctx context.Context, message []byte) error {
	announced := f.announced
	f.announced = 0
	if pgsource.IsRowChange(message) {
		if !f.position.hasAnchor {
			return nil
		}
		if err := f.decoded.Decode(message); err != nil {
			return err
		}
		if err := f.position.count(); err != nil {
			return err
		}
		return f.handleRow(ctx, &f.decoded)
	}
	parsed, err := pglogrepl.Parse(message)
	if err != nil {
		return fmt.Errorf("a message from pgoutput: %w", err)
	}
	switch m := parsed.(type) {
	case *pglogrepl.BeginMessage:
		f.marker = ""
		return f.position.begin(commit{LSN: m.FinalLSN, Xid: m.Xid, TimeMicros: m.CommitTime.UnixMicro()})
	case *pglogrepl.CommitMessage:
		return f.handleCommit(ctx)
	case *pglogrepl.TypeMessage:
		f.announced = announced
	case *pglogrepl.RelationMessage:
		return f.handleRelation(ctx, m, announced)
	case *pglogrepl.TruncateMessage:
		if f.position.hasAnchor {
			return f.handleTruncate(ctx, m.RelationIDs)
		}
	case *pglogrepl.LogicalDecodingMessage:
		if m.Transactional {
			f.marker = pgsource.Marker(m)
		}
		if m.Transactional && f.position.hasAnchor {
			return f.position.count()
		}
	}
	return nil
}

func (f *follower) handleCommit(ctx context.Context) error {
	isFirstMarker := f.marker != "" && f.marker == f.markers.first
	f.position.commit(isFirstMarker)
	if err := f.rounds.endTransaction(ctx); err != nil || f.marker == "" {
		return err
	}
	// Whatever an earlier session has stored was committed before this one's markers.
	if (isFirstMarker || f.markers.isLive) && len(f.position.ahead) > 0 {
		return errRestored
	}
	return f.markers.reach(ctx, f.marker)
}

func (f *follower) handleRow(ctx context.Context, row *pgsource.RowChange) error {
	r := f.relations[row.Relation]
	if r == nil {
		return fmt.Errorf("pgoutput has sent a change of the relation %d without its description", row.Relation)
	}
	for _, values := range [][]pgsource.Value{row.Old, row.New} {
		if len(values) != 0 && len(values) != len(r.message.Columns) {
			return fmt.Errorf("pgoutput has sent a row of %s.%s that does not match its description", r.message.Namespace, r.message.RelationName)
		}
	}
	for _, t := range f.tables.byRelation[row.Relation] {
		if err := f.rounds.flushChunk(ctx, t); err != nil {
			return err
		}
		if t.target == nil {
			continue
		}
		if err := f.takeRow(ctx, t, r.mappingFor(t), row); err != nil {
			return err
		}
	}
	return f.rounds.startIfFull(ctx)
}

func (f *follower) takeRow(ctx context.Context, t *table, r *mapping, row *pgsource.RowChange) error {
	at := f.position.point()
	changes, n, err := f.converter.convert(r, row, at.timeMs)
	if value, isMisfit := errors.AsType[*misfit](err); isMisfit {
		f.tables.takeMisfit(t, value)
		return nil
	}
	if err != nil { // storing the rest of the row would show null for the values that are not known
		t.repairAll("changes came with other columns than the catalog has")
		t.Repair.retryAfter = time.Now().Add(retryInterval)
		f.timers.readAfter(retryInterval)
		return nil
	}
	for i := range changes[:n] {
		c := &changes[i]
		c.position = at.position + int64(i)
		c.sum = at.sum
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
		f.rounds.add(t, *c)
	}
	if len(row.New) > 0 {
		hasNewLabel := t.noteLabels(r, row.New, f.position.current.Xid)
		if hasNewLabel {
			f.timers.checkSoon()
		}
	}
	for i := range changes[:n] {
		if err := f.repairs.noteChange(ctx, t, f.position.current.Xid, &changes[i]); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) handleTruncate(ctx context.Context, oids []uint32) error {
	if err := f.position.count(); err != nil {
		return err
	}
	truncated := map[*table]int{}
	for _, oid := range oids {
		for _, t := range f.tables.byRelation[oid] {
			if err := f.rounds.flushChunk(ctx, t); err != nil {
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
			f.rounds.addTruncation(t)
		} else {
			t.repairSome("a partition was truncated", pass{IsSweep: true})
			f.timers.readAfter(0)
		}
	}
	return f.rounds.start(ctx)
}
