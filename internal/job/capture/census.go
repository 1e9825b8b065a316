package capture

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/extsort"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// A pass over a multiset must count equal rows, which may be anywhere in the source's table. So it reads one snapshot as fast as it can,
// and sorts that by hash on this node's disk. At the marker of a chunk, a hash has the rows of that snapshot, and those that the stream
// has added or removed since. The table's keys are scanned in the same order, which finds its extra rows without a sweep.

// maxChangedHashes bounds the memory of a census. Beyond it, the pass goes on with a newer snapshot.
const maxChangedHashes = 1 << 21

// census is one such snapshot. The session's goroutine owns early and changed. One reading at a time uses the fields under mu.
type census struct {
	layout *layout
	// ctx ends with the census, and closes its sort.
	ctx    context.Context
	cancel context.CancelFunc
	// after is the hash up to which the table was compared when the census began.
	after string

	snapshot atomic.Pointer[pgsource.Snapshot]
	// early has the changes that came before the snapshot was known. changed has the others, by hash.
	early   []loggedChange
	changed map[string]difference
	// buckets pages through the keys of each. It is set at the first marker.
	buckets []*sweep

	mu     sync.Mutex
	sorted extsort.Sorter // counts the rows of each hash
	// fetched has the hashes that the sort has returned, and no chunk has taken.
	fetched []equalRows
}

// difference counts the rows of one hash that the snapshot did not see.
type difference struct{ inserted, deleted int64 }

func (pl *planner) newCensus(ctx context.Context, l *layout, after string) *census {
	c := &census{layout: l, after: after, changed: map[string]difference{}}
	c.sorted = extsort.Sorter{Dir: pl.o.SortDir, MemoryBytes: 16 << 20, Combine: func(a, b int64) int64 { return a + b }}
	c.ctx, c.cancel = context.WithCancel(ctx)
	pl.background.Go(func() {
		<-c.ctx.Done()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sorted.Close()
	})
	return c
}

// open reads and sorts the source's table.
func (c *census) open(address pgsource.Address, q pgsource.Query) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, err := pgsource.Connect(c.ctx, address)
	if err != nil {
		return connectFailure{err}
	}
	defer conn.Close()
	for _, field := range c.layout.hashed {
		q.Columns = append(q.Columns, c.layout.columns[field].Name)
	}
	snapshot, err := conn.BeginScan(c.ctx, q)
	if err != nil {
		return failureOn(conn, err)
	}
	c.snapshot.Store(&snapshot)
	q.Limit = firstChunkRows
	for scanned := (pgsource.Scanned{}); !scanned.IsLast; {
		if scanned, q.Limit, err = c.scan(conn, q, scanned.Next); err != nil {
			return failureOn(conn, err)
		}
	}
	return c.sorted.Finish()
}

// scan adds one chunk to the sort, and returns the limit of the next.
func (c *census) scan(conn *pgsource.Conn, q pgsource.Query, after pgsource.Place) (_ pgsource.Scanned, limit int, err error) {
	l := c.layout
	var (
		hash        pgsource.RowHash
		row         []byte
		rows, bytes int
		rowErr      error
	)
	texts := make([][]byte, len(l.columns))
	texts[l.key[1]] = firstNumber
	scanned, err := conn.ContinueScan(c.ctx, q, after, func(values [][]byte) {
		rows++
		for i, field := range l.hashed {
			texts[field] = values[i]
			bytes += len(values[i])
		}
		l.setHash(texts, &hash)
		if rowErr != nil || string(texts[l.key[0]]) <= c.after {
			return
		}
		row, rowErr = l.appendRow(row[:0], texts)
		if rowErr == nil {
			rowErr = c.sorted.Add(extsort.Record{Key: texts[l.key[0]], Value: row, Number: 1})
		}
	})
	return scanned, nextChunkRows(rows, bytes), cmp.Or(err, rowErr)
}

// note takes a change of the stream.
func (c *census) note(xid uint32, update *change) {
	c.early = append(c.early, loggedChange{xid, *update})
	c.countEarly()
}

func (c *census) countEarly() {
	snapshot := c.snapshot.Load()
	if snapshot == nil {
		return
	}
	for _, logged := range c.early {
		if snapshot.Sees(logged.xid) {
			continue
		}
		hash := hashOfKey(c.layout.keyOf(logged.change.row))
		d := c.changed[hash]
		if logged.change.isDelete {
			d.deleted++
		} else {
			d.inserted++
		}
		c.changed[hash] = d
	}
	c.early = c.early[:0]
}

// update makes a chunk as of its marker.
func (c *census) update(groups []equalRows) {
	c.countEarly()
	for i := range groups {
		g := &groups[i]
		d := c.changed[g.hash]
		g.count = max(g.count+d.inserted-d.deleted, 0)
		g.stored += d.inserted
	}
}

// next returns the next hashes of the source and the table. It reads up to limit rows.
func (c *census) next(limit int) (*chunk, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	result := &chunk{layout: c.layout}
	if err := c.fetch(limit); err != nil {
		return nil, err
	}
	last, isBounded, err := c.bound()
	if err != nil {
		return nil, err
	}
	isWithin := func(hash string) bool { return !isBounded || hash <= last }
	for len(c.fetched) > 0 && isWithin(c.fetched[0].hash) {
		result.groups = append(result.groups, c.fetched[0])
		result.rows += int(c.fetched[0].count)
		result.bytes += len(c.fetched[0].row)
		c.fetched = c.fetched[1:]
	}
	result.last = []string{last}
	result.isLast = !isBounded
	return result, c.addStored(result, isWithin)
}

func (c *census) fetch(limit int) error {
	rows, bytes := 0, 0
	for i := 0; rows < limit && bytes < maxChunkBytes/2; i++ {
		if i == len(c.fetched) && c.sorted.IsDone() {
			return nil
		}
		if i == len(c.fetched) {
			g, err := c.sorted.Next()
			if err != nil {
				return err
			}
			c.fetched = append(c.fetched, equalRows{hash: string(g.Key), row: append([]byte{}, g.Value...), count: g.Number})
		}
		rows += int(c.fetched[i].count)
		bytes += len(c.fetched[i].row)
	}
	return nil
}

// bound returns the last hash of the next chunk, unless that takes all that are left.
func (c *census) bound() (last string, isBounded bool, err error) {
	if !c.sorted.IsDone() {
		last = c.fetched[len(c.fetched)-1].hash
		isBounded = true
	}
	n := max(maxChunkRows/len(c.buckets), 1)
	for _, bucket := range c.buckets {
		keys, err := bucket.peek(n)
		if err != nil {
			return "", false, err
		}
		if len(keys) == n && (!isBounded || hashOfKey(keys[n-1]) < last) {
			last = hashOfKey(keys[n-1])
			isBounded = true
		}
	}
	return max(last, c.after), isBounded, nil
}

// addStored adds the table's keys to a chunk.
func (c *census) addStored(result *chunk, isWithin func(hash string) bool) error {
	index := make(map[string]int, len(result.groups))
	for i, g := range result.groups {
		index[g.hash] = i
	}
	for _, bucket := range c.buckets {
		for {
			keys, err := bucket.peek(1)
			if err != nil {
				return err
			}
			if len(keys) == 0 || !isWithin(hashOfKey(keys[0])) {
				break
			}
			bucket.skip(1)
			hash := hashOfKey(keys[0])
			if c.after != "" && hash <= c.after {
				continue
			}
			at, exists := index[hash]
			if !exists {
				at = len(result.groups)
				index[hash] = at
				result.groups = append(result.groups, equalRows{hash: hash})
			}
			result.groups[at].addKey(keys[0])
		}
	}
	return nil
}

// stopCensus makes the pass go on with another snapshot.
func (r *repair) stopCensus() {
	if r != nil && r.census != nil {
		r.census.cancel()
		r.census = nil
	}
}

// planCensus prepares the next reading of a multiset, for which all passes are the same.
func (pl *planner) planCensus(ctx context.Context, r *reading) {
	t, work := r.table, r.repair
	if work.census != nil && work.census.layout != r.layout {
		work.stopCensus()
	}
	c := work.census
	if c != nil {
		r.census = c
		limit := pl.throttled(maxChunkRows)
		r.read = func(context.Context, *pgsource.Conn) (*chunk, error) { return c.next(limit) }
		r.advance = func(_ context.Context, w *tableWrite) error {
			c.update(w.chunk.groups)
			work.Rows += int64(w.chunk.rows)
			work.Passes[0].After = w.chunk.last
			if w.chunk.isLast {
				work.finishPass()
			}
			return nil
		}
		return
	}
	after := ""
	if work.Passes[0].After != nil {
		after = work.Passes[0].After[0]
	}
	c = pl.newCensus(ctx, r.layout, after)
	work.census = c
	r.census = c
	pl.readers.closeIdle(1)
	// A standby's snapshot does not tell which transactions it shows.
	address, query := pl.conns.servers.Primary, pl.queryOf(t)
	query.KeepsLock = work.wasInterrupted
	r.read = func(context.Context, *pgsource.Conn) (*chunk, error) {
		return &chunk{layout: r.layout}, c.open(address, query)
	}
	r.advance = func(ctx context.Context, _ *tableWrite) error {
		if err := pl.rounds.drain(ctx); err != nil || !r.isCurrent() {
			return err
		}
		target := t.target
		for bucket := range target.table.Buckets {
			c.buckets = append(c.buckets, pl.startSweep(c.ctx, 1, func(ctx context.Context, _ int32, visit func([]string) error) error {
				return target.scanKeys(ctx, bucket, visit)
			}))
		}
		return nil
	}
}
