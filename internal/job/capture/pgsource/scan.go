package pgsource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// ErrRewritten means that the relation at a [Place] has another file, in which its rows have other places.
var ErrRewritten = errors.New("the source's table was rewritten")

const (
	// ChunkTime is how long a chunk should keep its transaction open. The statement that passes it is completed.
	ChunkTime = 250 * time.Millisecond
	// The pages of one statement double from firstPages, so that slow storage gets no large request.
	firstPages = 64
	maxPages   = 2048
)

// Place is a position in the physical order of a table: by relation, page and item. The zero value is before all rows.
type Place struct {
	Relation uint32 `json:"relation,omitempty"`
	// Page and Item locate the last row that was read. Items begin at 1.
	Page uint32 `json:"page,omitempty"`
	Item uint16 `json:"item,omitempty"`
	// File and Pages are the relation's from when its first page was read. Rows in later pages are younger, so the stream has them.
	// If Pages is 0, they are counted again.
	File  uint32 `json:"file,omitempty"`
	Pages uint32 `json:"pages,omitempty"`
}

// Reaches reports whether a scan that is at p has read all that one at other has.
func (p Place) Reaches(other Place) bool {
	if p.Relation != other.Relation {
		return p.Relation > other.Relation
	}
	return p.File == other.File && cmp.Or(cmp.Compare(p.Page, other.Page), cmp.Compare(p.Item, other.Item)) >= 0
}

// Scanned is the result of [Conn.Scan].
type Scanned struct {
	Snapshot Snapshot
	// Next is where to go on, unless IsLast is set.
	Next   Place
	IsLast bool
}

// Scan reads up to q.Limit rows after a place, in a short transaction of its own. It ends early after [ChunkTime], or at a row for which
// visit returns false, which then does not count as read. visit must not keep the values.
//
// An update moves a row, so a series of scans may meet a row twice, or not at all, if it was changed meanwhile.
func (c *Conn) Scan(ctx context.Context, q Query, after Place, visit func(values [][]byte) bool) (Scanned, error) {
	s := &scan{conn: c, query: q, visit: visit, place: after, step: firstPages}
	snapshot, err := c.begin(ctx, q)
	if err == nil {
		err = s.run(ctx)
	}
	return Scanned{Snapshot: snapshot, Next: s.place, IsLast: !s.isFull}, c.end(ctx, err)
}

type scan struct {
	conn     *Conn
	query    Query
	visit    func(values [][]byte) bool
	place    Place
	step     uint32
	deadline time.Time
	rows     int
	isFull   bool
}

func (s *scan) run(ctx context.Context) error {
	s.deadline = time.Now().Add(ChunkTime)
	if err := s.conn.exec(ctx, onlyPageRanges); err != nil {
		return err
	}
	for _, stored := range s.query.Table.files() {
		if stored.OID < s.place.Relation || (s.query.Partition != 0 && stored.OID != s.query.Partition) {
			continue
		}
		if s.isFull {
			return nil
		}
		if err := s.enter(ctx, stored); err != nil {
			return err
		}
		if err := s.readRelation(ctx); err != nil {
			return err
		}
	}
	return nil
}

// onlyPageRanges rules out the plans that read a whole relation, or in another order.
const onlyPageRanges = "SET LOCAL enable_tidscan = on; SET LOCAL enable_seqscan = off; SET LOCAL enable_indexscan = off; " +
	"SET LOCAL enable_bitmapscan = off; SET LOCAL max_parallel_workers_per_gather = 0"

// enter moves the place to the start of a relation, unless it is within it.
func (s *scan) enter(ctx context.Context, stored Partition) error {
	switch {
	case stored.OID != s.place.Relation || s.place.File == 0:
		s.place = Place{Relation: stored.OID, File: stored.File}
	case stored.File != s.place.File:
		return ErrRewritten
	case s.place.Pages > 0:
		return nil
	}
	return s.conn.decode(ctx, &s.place.Pages, "SELECT pg_relation_size($1::oid) / current_setting('block_size')::int", fmt.Sprint(stored.OID))
}

func (s *scan) readRelation(ctx context.Context) error {
	if s.place.Page >= s.place.Pages {
		return nil
	}
	from, condition, err := s.conn.selectRelation(ctx, s.query.Table, s.place.Relation)
	if err != nil {
		return err
	}
	for s.place.Page < s.place.Pages && !s.isFull {
		end := s.place.Page + min(s.step, s.place.Pages-s.place.Page)
		s.step = min(2*s.step, maxPages)
		sql := fmt.Sprintf("SELECT t.ctid, %s FROM %s t WHERE t.ctid > '(%d,%d)' AND t.ctid < '(%d,0)' AND %s LIMIT %d",
			s.query.columnList(), from, s.place.Page, s.place.Item, end, condition, s.query.Limit-s.rows)
		if err := s.readPages(ctx, sql); err != nil {
			return err
		}
		if !s.isFull {
			s.place.Page = end
			s.place.Item = 0
			s.isFull = time.Now().After(s.deadline)
		}
	}
	return nil
}

func (s *scan) readPages(ctx context.Context, sql string) error {
	var disorder error
	err := s.conn.eachRow(ctx, sql, nil, func(values [][]byte) {
		if s.isFull {
			return
		}
		page, item, isValid := parseTID(values[0])
		if !isValid || page < s.place.Page || (page == s.place.Page && item <= s.place.Item) {
			disorder = fmt.Errorf("the source has sent the row at %.30q out of its physical order", values[0])
		}
		if disorder != nil || !s.visit(values[1:]) {
			s.isFull = true
			return
		}
		s.place.Page = page
		s.place.Item = item
		s.rows++
		s.isFull = s.rows == s.query.Limit
	})
	return errors.Join(err, disorder)
}

// parseTID reads (PAGE,ITEM).
func parseTID(text []byte) (page uint32, item uint16, isValid bool) {
	first, second, _ := bytes.Cut(bytes.Trim(text, "()"), []byte(","))
	p, pageErr := strconv.ParseUint(string(first), 10, 32)
	i, itemErr := strconv.ParseUint(string(second), 10, 16)
	return uint32(p), uint16(i), pageErr == nil && itemErr == nil
}
