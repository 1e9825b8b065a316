package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

const (
	// Other writes wait while one batch of deletes is merged, so it ends at so many keys, or bytes of rows.
	expiryBatchKeys, expiryBatchBytes = 1024, 256 << 10
	// expiryBatches may be on their way to the store at once, which bounds their share of the memory for writes.
	expiryBatches = 32
	// visitsPerCall bounds [Tablet.Expire] to about a second of work.
	visitsPerCall = 2048
)

// ErrExpiryPaused says that [Options.MayExpire] has stopped an expiry.
var ErrExpiryPaused = errors.New("nothing expires at present")

// Expiry configures [Tablet.Expire].
type Expiry struct {
	// Source is the id that the deletes are stored with, so that they do not count as a client's.
	Source uint64
	// Admit is as in [Write].
	Admit func() error
}

// expirer deletes the rows that have expired. It finds them without a lock, and each delete checks its row again.
type expirer struct {
	o         *Options
	life      *lifetime
	local     *localFiles
	rows      *rowStore
	changelog *changelog

	running sync.Mutex
	next    []byte // the key from which the current sweep goes on
}

// Expire deletes the rows that are older than [Options.RowTTL], and returns when that is durable. A row that is written meanwhile is
// judged by its new time. If isDone is false without an error, it has only done a part of the work, and the next call goes on.
func (t *Tablet) Expire(ctx context.Context, e Expiry) (isDone bool, err error) {
	return t.expirer.expire(ctx, e)
}

// MayHaveExpired reports whether [Tablet.Expire] may find a row, if it is called some ms from now. It reads no rows.
func (t *Tablet) MayHaveExpired(inMs int64) bool {
	ttl := t.o.RowTTL()
	return t.rows.times.oldest(ttl) < ttl.cutoffMs(t.o.Now())+inMs
}

func (x *expirer) expire(ctx context.Context, e Expiry) (isDone bool, err error) {
	x.running.Lock()
	defer x.running.Unlock()
	ttl := x.o.RowTTL()
	if !ttl.IsSet() {
		return true, nil
	}
	if err := x.local.awaitDownload(ctx); err != nil {
		return false, err
	}
	pass := &expiryPass{expirer: x, Expiry: e, ttl: ttl, cutoffMs: ttl.cutoffMs(x.o.Now())}
	// An expired row counts in its range's bound until a visit finds it gone, which is what the second sweep is for. So a
	// delete that fails leaves nothing to undo.
	sweeps := 2
	if x.next != nil { // an earlier call has left one unfinished
		sweeps++
	}
	for range sweeps {
		isDone, err = pass.sweep(ctx)
		if err == nil {
			err = pass.finishDeletes(ctx)
		}
		if err != nil || !isDone {
			return false, err
		}
	}
	return true, nil
}

// expiryPass is one call of [Tablet.Expire].
type expiryPass struct {
	*expirer
	Expiry
	ttl      RowTTL
	cutoffMs int64

	visits       int
	expired      [][]byte // ascending keys whose deletes are not submitted yet
	expiredBytes int      // of their rows
	pending      []*Pending
}

// sweep visits the ranges that may have an expired row, and reports whether it has reached the last.
func (p *expiryPass) sweep(ctx context.Context) (isDone bool, _ error) {
	for ; p.visits < visitsPerCall; p.visits++ {
		from, found := p.rows.times.beginVisit(p.ttl, p.next, p.cutoffMs)
		if !found {
			p.next = nil
			return true, nil
		}
		v, err := p.read(from)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return false, err
		}
		p.rows.times.endVisit(v)
		p.next = v.to
		if v.to == nil {
			return true, nil
		}
		if len(p.expired)+rangeRows > expiryBatchKeys || p.expiredBytes >= expiryBatchBytes {
			if err := p.submitDeletes(ctx); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

// read collects the expired rows among those from a key on.
func (p *expiryPass) read(from []byte) (visit, error) {
	v := visit{from: from, oldestMs: neverMs}
	err := p.life.use(func() error {
		return p.rows.iterate(p.rows.currentRows, func(it *iterator) error {
			times := p.rows.newTimeReader(p.ttl.Field, p.o.Now())
			ok := it.SeekGE(from)
			if ok {
				v.first = bytes.Clone(it.Key())
			}
			for n := 0; ok && n < rangeRows && p.expiredBytes < expiryBatchBytes; n++ {
				ms, err := times.timeOf(it.Value())
				if err != nil {
					return err
				}
				v.oldestMs = min(v.oldestMs, ms)
				if ms < p.cutoffMs {
					p.expired = append(p.expired, bytes.Clone(it.Key()))
					p.expiredBytes += len(it.Value())
				}
				ok = it.Next()
			}
			if ok {
				v.to = bytes.Clone(it.Key())
			}
			return nil
		})
	})
	return v, err
}

func (p *expiryPass) submitDeletes(ctx context.Context) error {
	if len(p.expired) == 0 {
		return nil
	}
	if len(p.pending) == expiryBatches {
		if err := p.pending[0].Wait(ctx); err != nil {
			return err
		}
		p.pending = p.pending[1:]
	}
	w, err := p.deletesOf(p.expired)
	if err != nil {
		return err
	}
	pending, err := p.changelog.submit(ctx, w)
	if err != nil {
		return err
	}
	p.pending = append(p.pending, pending)
	p.expired = nil
	p.expiredBytes = 0
	return nil
}

func (p *expiryPass) finishDeletes(ctx context.Context) error {
	if err := p.submitDeletes(ctx); err != nil || len(p.pending) == 0 {
		return err
	}
	last := p.pending[len(p.pending)-1]
	p.pending = nil
	return last.Wait(ctx)
}

// deletesOf returns the write that deletes some keys if their rows have expired.
func (p *expiryPass) deletesOf(keys [][]byte) (Write, error) {
	versions := p.o.Versions()
	columns, err := versions[len(versions)-1].Select(p.o.Table.PrimaryKey)
	if err != nil {
		return Write{}, err
	}
	rows := make([][]byte, len(keys))
	for i, key := range keys {
		for at := range columns.Fields {
			var value []byte
			value, key = rowcodec.NextKeyValue(key, columns.Schema.Field(at).Type)
			rows[i] = rowcodec.AppendCell(rows[i], value)
		}
	}
	return Write{
		Rows: rowcodec.Decode(columns.Schema, rows), Columns: columns, Changes: bytes.Repeat([]byte{arrowbatch.Delete}, len(keys)),
		WriterID: -1, Sequence: -1, Source: &arrowbatch.Source{ID: p.Source}, Admit: p.Admit, onlyExpired: true,
	}, nil
}

// ignoreUnexpired returns a write that deletes only those of its keys whose rows have expired, by the present TTL and time. It needs
// c.writing, and the stored values in entries. It ignores the keys that have a change in the prewrite buffer, which are those that
// stored lacks: the index gets their times when they are applied.
func (c *changelog) ignoreUnexpired(w Write, entries []entry, entryOf, stored []int32) (Write, error) {
	if !c.o.MayExpire() {
		return w, ErrExpiryPaused
	}
	ttl := c.o.RowTTL()
	now := c.o.Now()
	times := c.rows.newTimeReader(ttl.Field, now)
	cutoffMs := ttl.cutoffMs(now)
	w.Changes = slices.Clone(w.Changes)
	for row, at := range entryOf {
		ms, err := times.timeOf(entries[at].value)
		if err != nil {
			return w, err
		}
		_, isSettled := slices.BinarySearch(stored, at)
		if !ttl.IsSet() || !isSettled || ms >= cutoffMs {
			w.Changes[row] = arrowbatch.UpdateBefore
		}
	}
	return w, nil
}
