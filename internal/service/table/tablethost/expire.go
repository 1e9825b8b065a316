package tablethost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// concurrentExpiries leaves most of the processors and of the write-ahead log to writers.
const concurrentExpiries = 4

var errExpiryWaits = errors.New("the table takes no deletes at present")

// rowTTL returns the zero value for a table that is gone.
func (o *Options) rowTTL(id meta.TableID) kvtablet.RowTTL {
	t, err := o.Catalog.ByID(id)
	if err != nil || t.Options.RowTTLMs == 0 {
		return kvtablet.RowTTL{}
	}
	field, byColumn := t.RowTTLField()
	if !byColumn {
		field = kvtablet.LastWrite
	}
	return kvtablet.RowTTL{Age: time.Duration(t.Options.RowTTLMs) * time.Millisecond, Field: field}
}

// expiryInterval returns the time between two searches for expired rows.
func expiryInterval(ttl kvtablet.RowTTL) time.Duration {
	return logtablet.Retention{Age: ttl.Age}.Interval()
}

// mayExpireRows reports whether a table takes deletes from others than its rebuild or the statement that has locked it, and the clock
// can be trusted. A rebuild counts the rows of both its tables, and the new one follows the deletes of the old.
func (o *Options) mayExpireRows(id meta.TableID) bool {
	t, err := o.Catalog.ByID(id)
	if err != nil || tablecatalog.LockHolder(o.Meta.View(), id) != "" {
		return false
	}
	isWritable := t.Lifecycle.Phase == tablecatalog.Ordinary || t.Lifecycle.Phase == tablecatalog.Copying
	return isWritable && (o.MayExpire == nil || o.MayExpire())
}

// expiryState is what the maintenance of an open bucket remembers of its expiries.
type expiryState struct {
	ttl kvtablet.RowTTL
	due time.Time
}

// expireRows deletes the expired rows of a primary-key bucket, or some of them, if that is due.
func (rn *runner) expireRows(ctx context.Context, id meta.BucketID, kv *kvtablet.Tablet, state *expiryState) error {
	ttl := rn.o.rowTTL(id.Table)
	if ttl == state.ttl && time.Now().Before(state.due) {
		return nil
	}
	*state = expiryState{ttl: ttl, due: time.Now().Add(expiryInterval(ttl))}
	if !kv.MayHaveExpired(0) {
		return rn.track(ctx, id, expireRows, nil)
	}
	admit := func() error {
		if !rn.o.mayExpireRows(id.Table) {
			return errExpiryWaits
		}
		return nil
	}
	var isDone bool
	err := admit()
	if err == nil {
		err = limited(ctx, rn.expiries, func(ctx context.Context) (err error) {
			isDone, err = kv.Expire(ctx, kvtablet.Expiry{Source: tablecatalog.ExpirySource(id.Table), Admit: admit})
			return err
		})
	}
	switch {
	case errors.Is(err, errExpiryWaits), errors.Is(err, kvtablet.ErrExpiryPaused), errors.Is(err, logtablet.ErrSealed):
		state.due = time.Now().Add(logtablet.MinRetentionInterval)
		return nil
	case !isDone:
		state.due = time.Now()
	}
	return rn.track(ctx, id, expireRows, err)
}

// expiresSoon reports whether closing a bucket would only make a sweep open it again within some time.
func (rn *runner) expiresSoon(s *slot, b *Bucket, within time.Duration) bool {
	return b.KV != nil && b.KV.MayHaveExpired(within.Milliseconds()) && rn.o.mayExpireRows(s.id.Table) && !rn.slots.isUrgent(s)
}

// opensForExpiry reports whether a closed bucket, whose log ends at an offset, may have rows that should be deleted now.
func (ss *storedState) opensForExpiry(id meta.BucketID, end int64, ttl kvtablet.RowTTL) bool {
	return kvtablet.MayHaveExpiredRows(tablecatalog.Snapshots{Log: ss.o.Meta}, manifestKey(id), end, ttl, ss.o.Now()) && ss.o.mayExpireRows(id.Table)
}
