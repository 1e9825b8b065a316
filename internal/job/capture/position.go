package capture

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// historyError says why the stream does not continue what the tables have.
type historyError string

func (e historyError) Error() string { return string(e) }

const errRestored = historyError("the source's history has changed, as after a restore or a failover")

// streamPosition is a session's place in the stream. It numbers the changes, and finds out whether they continue those that
// the tables have. Only the session's goroutine uses it.
type streamPosition struct {
	// current is the open transaction or else the one before, and sum its checksum.
	current         commit
	sum             uint32
	isInTransaction bool
	// sequence is the number of the last change or message, and last is the last transaction that had one.
	sequence int64
	last     anchor
	// expectsAnchor holds until the saved anchor has come again. Changes count only while hasAnchor holds.
	expectsAnchor, hasAnchor bool
	// ahead has the checksums that buckets have for the numbers after sequence. They were stored by an earlier session.
	ahead map[int64]uint32
	// unseen has the transactions that no snapshot is known to show.
	unseen []uint32
}

func (p *streamPosition) resume(saved *progress) {
	p.last = saved.Anchor
	p.sequence = p.last.Sequence
	p.hasAnchor = saved.Released != 0
	p.expectsAnchor = p.last != anchor{} && !p.hasAnchor
	p.unseen = saved.Unseen
}

func (p *streamPosition) begin(c commit) error {
	if p.expectsAnchor && c != p.last.Commit {
		return errRestored
	}
	p.current = c
	p.isInTransaction = true
	p.sum = c.checksum()
	p.unseen = append(p.unseen, c.Xid)
	return nil
}

func (p *streamPosition) commit(hasFirstMarker bool) {
	p.isInTransaction = false
	switch {
	case p.expectsAnchor:
		p.expectsAnchor = false
		p.hasAnchor = true
	case !p.hasAnchor && hasFirstMarker: // a new history begins here
		p.hasAnchor = true
		p.last = anchor{Commit: p.current}
	case p.sequence > p.last.Sequence:
		p.last = anchor{Commit: p.current, Sequence: p.sequence}
	}
}

func (c commit) checksum() uint32 {
	b := binary.LittleEndian.AppendUint64(nil, uint64(c.LSN))
	b = binary.LittleEndian.AppendUint32(b, c.Xid)
	return crc32.ChecksumIEEE(binary.LittleEndian.AppendUint64(b, uint64(c.TimeMicros)))
}

func (p *streamPosition) point() point {
	return point{position: p.sequence << positionBits, sum: p.sum, timeMs: p.current.TimeMicros / 1000}
}

// count numbers a change or message. Whatever the capture selects, the same stream gets the same numbers.
func (p *streamPosition) count() error {
	p.sequence++
	if p.sequence == maxSequence {
		return historyError("the capture has run out of numbers for changes")
	}
	if len(p.ahead) == 0 {
		return nil
	}
	if sum, isStored := p.ahead[p.sequence]; isStored && sum != p.sum {
		return errRestored
	}
	delete(p.ahead, p.sequence)
	return nil
}

// expect notes what the stream must have at the positions of some buckets.
func (p *streamPosition) expect(stored []arrowbatch.SourceRange) {
	for _, r := range stored {
		if sequence := r.Last >> positionBits; sequence > p.sequence {
			p.ahead[sequence] = r.Sum
		}
	}
}

// isVerified reports whether the anchor and the buckets' positions have all recurred. Until then, the buckets may have later
// transactions, and it is not known that what was skipped is what they have.
func (p *streamPosition) isVerified() bool { return p.hasAnchor && len(p.ahead) == 0 }

func (p *streamPosition) forgetSeen(snapshot pgsource.Snapshot) { p.unseen = snapshot.Unseen(p.unseen) }

// markers emits messages into the source's WAL, and calls a function when the stream brings one back. Only the session's goroutine uses it.
type markers struct {
	conns *connections
	// id is random, so that no other marker of any capture has the same text.
	id      int64
	count   int
	waiting map[string]func(context.Context) error
	// isLive is set once the stream has reached the first marker, which is the time at which the session began.
	first  string
	isLive bool
}

func (m *markers) emit(ctx context.Context, reached func(context.Context) error) error {
	m.count++
	marker := fmt.Sprintf("%x-%d", m.id, m.count)
	m.first = cmp.Or(m.first, marker)
	m.waiting[marker] = reached
	return m.conns.control.Emit(ctx, marker)
}

// reach takes any marker of the stream, also a heartbeat or one of another session.
func (m *markers) reach(ctx context.Context, marker string) error {
	reached := m.waiting[marker]
	if reached == nil {
		return nil
	}
	delete(m.waiting, marker)
	m.isLive = m.isLive || marker == m.first
	return reached(ctx)
}

func (m *markers) abandon() { clear(m.waiting) }
