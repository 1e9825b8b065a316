package pgsource

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// visibilityTries are made at intervals that double from 1 ms.
const visibilityTries = 8

// Snapshot tells which committed transactions a query has seen. A standby's omits those that are running, and so claims too much.
type Snapshot struct {
	next    uint32
	running []uint32
}

// Sees reports whether the snapshot shows a committed transaction. Ids wrap around, so it must be within 2^31 of the present.
func (s Snapshot) Sees(xid uint32) bool {
	return int32(xid-s.next) < 0 && !slices.Contains(s.running, xid)
}

// Equal reports whether no transaction that writes has ended between two snapshots.
func (s Snapshot) Equal(other Snapshot) bool {
	return s.next == other.next && slices.Equal(s.running, other.running)
}

// Unseen returns those of some committed transactions that the snapshot does not show.
func (s Snapshot) Unseen(xids []uint32) (unseen []uint32) {
	for _, xid := range xids {
		if !s.Sees(xid) {
			unseen = append(unseen, xid)
		}
	}
	return unseen
}

// Snapshot returns that of the open transaction, or else a new one.
func (c *Conn) Snapshot(ctx context.Context) (Snapshot, error) {
	text, err := c.text(ctx, "SELECT pg_current_snapshot()")
	if err != nil {
		return Snapshot{}, err
	}
	return parseSnapshot(text)
}

// AwaitVisible gives a committed transaction a quarter of a second to become visible.
func (c *Conn) AwaitVisible(ctx context.Context, xid uint32) (isVisible bool, err error) {
	for try := range visibilityTries {
		snapshot, err := c.Snapshot(ctx)
		if err != nil || snapshot.Sees(xid) {
			return err == nil, err
		}
		if err := backoff.Sleep(ctx, time.Millisecond<<try); err != nil {
			return false, err
		}
	}
	return false, nil
}

// parseSnapshot reads XMIN:XMAX:RUNNING,... and cuts the ids to the 32 bits that the stream has.
func parseSnapshot(text string) (Snapshot, error) {
	var ids []uint32
	for _, field := range strings.FieldsFunc(text, func(r rune) bool { return r == ':' || r == ',' }) {
		id, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return Snapshot{}, fmt.Errorf("malformed snapshot %.100q", text)
		}
		ids = append(ids, uint32(id))
	}
	if len(ids) < 2 {
		return Snapshot{}, fmt.Errorf("malformed snapshot %.100q", text)
	}
	return Snapshot{next: ids[1], running: ids[2:]}, nil
}
