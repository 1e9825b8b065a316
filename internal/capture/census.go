package capture

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

// A pass over a multiset must count equal rows, which may be anywhere in the source's table. So the source sorts one snapshot by hash,
// into a cursor that outlasts its transaction. At the marker of a chunk, a hash has the rows of that snapshot, and those that the stream
// has added or removed since. The table's keys are scanned in the same order, which finds its extra rows without a sweep.

const (
	firstFetchRows = 16
	// maxChangedHashes bounds the memory of a census. Beyond it, the pass goes on with a newer snapshot.
	maxChangedHashes = 1 << 21
)

// census is one such snapshot. The session's goroutine owns early and changed. One reading at a time uses the fields under mu.
type census struct {
	layout *layout
	// ctx ends with the census, and closes its connection.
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

	mu        sync.Mutex
	conn      *pgsource.Conn
	fetched   []equalRows
	fetchRows int
	isFetched bool
}

// difference counts the rows of one hash that the snapshot did not see.
type difference struct{ inserted, deleted int64 }

func (s *session) newCensus(ctx context.Context, l *layout, after string) *census {
	c := &census{layout: l, after: after, changed: map[string]difference{}, fetchRows: firstFetchRows}
	c.ctx, c.cancel = context.WithCancel(ctx)
	s.background.Go(func() {
		<-c.ctx.Done()
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.conn != nil {
			c.conn.Close()
		}
	})
	return c
}

// open returns once the source has sorted the table.
func (c *census) open(address pgsource.Address, q pgsource.Query) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn, err = pgsource.Connect(c.ctx, address)
	if err != nil {
		return connectFailure{err}
	}
	var columns []pgsource.Column
	for _, field := range c.layout.hashed {
		columns = append(columns, c.layout.columns[field])
	}
	snapshot, err := c.conn.DeclareSorted(c.ctx, q, columns, c.after)
	if err == nil {
		c.snapshot.Store(&snapshot)
		err = c.conn.Sort(c.ctx)
	}
	return failureOn(c.conn, err)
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
	for len(c.fetched) < 2 && !c.isFetched {
		if err := c.fetch(min(limit, c.fetchRows), result); err != nil {
			return nil, failureOn(c.conn, err)
		}
	}
	last, isBounded, err := c.bound()
	if err != nil {
		return nil, err
	}
	isWithin := func(hash string) bool { return !isBounded || hash <= last }
	for len(c.fetched) > 0 && isWithin(c.fetched[0].hash) {
		result.groups = append(result.groups, c.fetched[0])
		result.rows += int(c.fetched[0].count)
		c.fetched = c.fetched[1:]
	}
	result.last = []string{last}
	result.isLast = !isBounded
	return result, c.addStored(result, isWithin)
}

func (c *census) fetch(n int, result *chunk) error {
	l := c.layout
	var (
		memory      arena
		row         []byte
		rows, bytes int
		misfitErr   error
	)
	texts := make([][]byte, len(l.columns))
	texts[l.key[1]] = firstNumber
	err := c.conn.FetchSorted(c.ctx, n, func(values [][]byte) {
		rows++
		if last := len(c.fetched) - 1; last >= 0 && c.fetched[last].hash == string(values[0]) {
			c.fetched[last].count++
			return
		}
		if misfitErr != nil {
			return
		}
		texts[l.key[0]] = values[0]
		for i, field := range l.hashed {
			texts[field] = values[1+i]
		}
		row, misfitErr = l.appendRow(row[:0], texts)
		c.fetched = append(c.fetched, equalRows{hash: string(values[0]), row: memory.copy(row), count: 1})
		bytes += len(row)
	})
	c.isFetched = rows < n
	c.fetchRows = nextChunkRows(rows, bytes)
	result.bytes += bytes
	return errors.Join(err, misfitErr)
}

// bound returns the last hash of the next chunk, unless that takes all that are left. The last fetched one may have more rows.
func (c *census) bound() (last string, isBounded bool, err error) {
	if !c.isFetched {
		last = c.fetched[len(c.fetched)-2].hash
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
func (s *session) planCensus(ctx context.Context, r *reading) {
	t, work := r.table, r.repair
	if work.census != nil && work.census.layout != r.layout {
		work.stopCensus()
	}
	c := work.census
	if c != nil {
		r.census = c
		limit := s.throttled(maxChunkRows)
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
	c = s.newCensus(ctx, r.layout, after)
	work.census = c
	r.census = c
	s.closeIdleReaders(1)
	// A standby's snapshot does not tell which transactions it shows.
	address, query := s.servers.Primary, s.queryOf(t)
	r.read = func(context.Context, *pgsource.Conn) (*chunk, error) {
		return &chunk{layout: r.layout}, c.open(address, query)
	}
	r.advance = func(ctx context.Context, _ *tableWrite) error {
		if err := s.drain(ctx); err != nil || !r.isCurrent() {
			return err
		}
		target := t.target
		for bucket := range target.table.Buckets {
			c.buckets = append(c.buckets, s.startSweep(c.ctx, 1, func(ctx context.Context, _ int32, visit func([]string) error) error {
				return target.scanKeys(ctx, bucket, visit)
			}))
		}
		return nil
	}
}
