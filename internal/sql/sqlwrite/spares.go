package sqlwrite

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Creating and dropping a staged table costs a small statement more than its rows do. So while such statements follow each other, a load
// that has ended keeps its table for the next. Meanwhile it is a load without a commit, which anyone may drop.
const (
	// spareTime is how long a table waits for the next statement.
	spareTime = time.Second
	// A table is dropped once it has maxSpareBytes of rows, where each statement counts as at least minSpareBytes.
	maxSpareBytes, minSpareBytes = 4 << 20, 4 << 10
)

// spareKey is what statements must have in common to use one staged table.
type spareKey struct {
	target meta.TableID
	schema string
}

// spare is a staged table that has all its rows in its target.
type spare struct {
	staged *tablecatalog.Table // nil if it only records that a statement has just ended
	end    int64
	bytes  int64
	expiry *time.Timer
}

// spares is safe for concurrent use, also as the zero value.
type spares struct {
	mu    sync.Mutex
	byKey map[spareKey][]*spare
}

// put calls drop after spareTime, unless the spare is taken first.
func (p *spares) put(key spareKey, s *spare, drop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byKey == nil {
		p.byKey = map[spareKey][]*spare{}
	}
	p.byKey[key] = append(p.byKey[key], s)
	s.expiry = time.AfterFunc(spareTime, func() {
		if p.take(key, s) != nil {
			drop()
		}
	})
}

// take removes a spare and returns it, or nil if it has gone. With nil, it takes the latest.
func (p *spares) take(key spareKey, s *spare) *spare {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.byKey[key]
	at := len(all) - 1
	if s != nil {
		at = slices.Index(all, s)
	}
	if at < 0 {
		return nil
	}
	s = all[at]
	s.expiry.Stop()
	p.byKey[key] = slices.Delete(all, at, at+1)
	if len(all) == 1 {
		delete(p.byKey, key)
	}
	return s
}

// newSmallLoad is [Service.newLoad] for rows that are all in memory. It takes a spare table if there is one.
func (s *Service) newSmallLoad(ctx context.Context, t *tablecatalog.Table, schema string) *load {
	if mayIgnoreRows(t) {
		return s.newLoad(ctx, t)
	}
	key := spareKey{target: t.ID, schema: schema}
	found := s.spares.take(key, nil)
	if found == nil || found.staged == nil || !s.isUsable(found) {
		l := s.newLoad(ctx, t)
		l.spareKey = key
		l.isFrequent = found != nil
		return l
	}
	l := s.loadNamed(ctx, t, found.staged.Name)
	l.spareKey = key
	l.isFrequent = true
	l.hasRecord = true
	l.staged = found.staged
	l.first = found.end
	l.earlierBytes = found.bytes
	return l
}

// mayIgnoreRows reports whether a write may change nothing in a bucket, which then does not record its offsets. A recovery that
// repeats such a load after a later delete would bring the row back. Only the drop of a staged table is saved before later writes.
func mayIgnoreRows(t *tablecatalog.Table) bool {
	return t.Options.Merge == protocol.MergeFirst || t.Options.VersionColumn != ""
}

// isUsable gives a spare up if others have dropped its table, or have taken its load over.
func (s *Service) isUsable(found *spare) bool {
	record, exists := tablecatalog.FindLoad(s.o.Meta.View(), found.staged.Name)
	if exists && record.Node == s.o.NodeID {
		return true
	}
	s.statements.remove(found.staged.Name)
	return false
}

// end removes a load whose target has all its rows, or else takes its commit and its lock away, so that its table becomes a spare.
func (l *load) end(ctx context.Context, record tablecatalog.Load) error {
	s := l.service
	if !l.isFrequent || record.IsInterrupted || record.Node != s.o.NodeID || l.spareBytes() >= maxSpareBytes {
		return s.removeLoad(ctx, record)
	}
	change := &tablecatalog.Change{}
	change.Unlock(&record)
	change.PutLoad(tablecatalog.Load{Staged: record.Staged, Version: record.Version, Node: record.Node})
	err := s.commit(ctx, change)
	l.isSpare = err == nil
	return err
}

func (l *load) spareBytes() int64 { return l.earlierBytes + max(l.plainBytes, minSpareBytes) }

// leaveSpare is the last step of a small load. Only the second of two within spareTime keeps its table, so a single statement leaves none.
func (l *load) leaveSpare() {
	s := l.service
	if !l.isSpare {
		s.spares.put(l.spareKey, &spare{}, func() {})
		return
	}
	name := l.name
	s.statements.replace(context.Background(), name)
	s.spares.put(l.spareKey, &spare{staged: l.staged, end: l.next, bytes: l.spareBytes()}, func() { s.statements.remove(name) }) // the job drops it
}
