package pgsource

import (
	"context"
	"fmt"
)

// Horizon is a transaction id of 64 bits. All transactions before it had ended when it was read. 0 is before every row.
type Horizon uint64

// Horizon returns the present one.
func (c *Conn) Horizon(ctx context.Context) (h Horizon, err error) {
	err = c.decode(ctx, &h, "SELECT pg_snapshot_xmin(pg_current_snapshot())")
	return h, err
}

// Sample describes the first pages of a table or partition.
type Sample struct {
	// HasOlderRow is set if a row there was written before the horizon. VACUUM FULL and CLUSTER keep the xmin of rows, even
	// of those that they freeze. No such row outlasts TRUNCATE or a rewrite by ALTER TABLE.
	HasOlderRow bool `json:"older"`
	// IsEmpty is set if there is no page.
	IsEmpty bool `json:"empty"`
}

// sampleSQL looks for an xmin that is not between the horizon and the present, modulo 2^32. The ids below 3 tell no age.
const sampleSQL = `SELECT json_build_object('empty', pg_relation_size($1::oid) = 0, 'older', EXISTS (
	SELECT FROM %s t WHERE ctid < '(32,0)' AND %s AND xmin::text::int8 >= 3
	AND ((xmin::text::int8 - $2::int8) & 4294967295) >= (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::int8 - $2::int8)))`

// Sample reads the relation with an OID, which is the table or one of its partitions. It soon gives up waiting for a lock.
func (c *Conn) Sample(ctx context.Context, t *Table, oid uint32, horizon Horizon) (s Sample, err error) {
	err = c.inTransaction(ctx, func() error {
		err := c.exec(ctx, "SET LOCAL lock_timeout = '100ms'; "+onlyPageRanges)
		if err != nil {
			return err
		}
		condition, err := c.relationCondition(ctx, oid)
		if err != nil {
			return err
		}
		return c.decode(ctx, &s, fmt.Sprintf(sampleSQL, t.Quoted(), condition), fmt.Sprint(oid), fmt.Sprint(horizon))
	})
	return s, err
}
