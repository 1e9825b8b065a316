package tablethost

import (
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// State returns the values of the metrics.
func (h *Host) State() observe.TableState {
	log, kv := &h.opener.counters, &h.local.kvCounters
	state := observe.TableState{
		AppendedRows: log.AppendedRows.Load(), AppendedBytes: log.AppendedBytes.Load(), Duplicates: log.Duplicates.Load(),
		ReadBytes: log.ReadBytes.Load(), ReplayedBytes: log.ReplayedBytes.Load(), Probes: log.Probes.Load(), TrimmedRows: log.TrimmedRows.Load(),
		MergedRows: kv.WrittenRows.Load(), LookedUpKeys: kv.LookedUpKeys.Load(), Snapshots: kv.Snapshots.Load(),
		UploadedBytes: kv.UploadedBytes.Load(), RestoredBytes: kv.RestoredBytes.Load(), ReplayedChanges: kv.ReplayedRows.Load(),
		BorrowedBytes: kv.BorrowedBytes.Load(),
	}
	h.slots.addState(&state)
	return state
}

// addState adds the numbers of buckets and their bytes.
func (st *slotTable) addState(state *observe.TableState) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, s := range st.byID {
		switch {
		case s.open != nil:
			state.OpenBuckets++
			state.Bytes += s.open.Log.Size()
		case s.err != nil:
			state.OfflineBuckets++
		default:
			state.OpeningBuckets++
		}
	}
	for _, b := range st.idle {
		state.Bytes += b.Bytes
	}
}

// slowOpen is how long a bucket may take to open before it counts as unserved.
const slowOpen = 5 * time.Second

// Unserved returns how many of the buckets that this node leads have failed to open, or are slow to open although a caller
// needs them, for example while the node recovers its write-ahead log.
func (h *Host) Unserved() (buckets int) { return h.slots.unserved() }

// unserved is [Host.Unserved].
func (st *slotTable) unserved() (buckets int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, s := range st.byID {
		slow := !s.opening.IsZero() && time.Since(s.opening) > slowOpen
		if s.err != nil || (slow && !s.used.IsZero()) {
			buckets++
		}
	}
	return buckets
}

// Offline returns for each table why one of the buckets that this node leads has failed to open.
func (h *Host) Offline() map[meta.TableID]string { return h.slots.offline() }

// offline is [Host.Offline].
func (st *slotTable) offline() map[meta.TableID]string {
	st.mu.Lock()
	defer st.mu.Unlock()
	reasons := map[meta.TableID]string{}
	for id, s := range st.byID {
		if s.open == nil && s.err != nil {
			reasons[id.Table] = max(reasons[id.Table], fmt.Sprintf("bucket %d is offline: %v", id.Bucket, s.err)) // the same at each call
		}
	}
	return reasons
}

// Warnings returns what readiness should report.
func (h *Host) Warnings() []string {
	if n := h.State().OfflineBuckets; n > 0 {
		return []string{fmt.Sprintf("offline buckets of tables or object topics: %d; the server's log has the cause", n)}
	}
	return nil
}
