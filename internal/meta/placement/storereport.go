package placement

import (
	"encoding/json"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// StoreReport is what a node says about its access to the object store. Only that node writes it. The zero value, which also
// stands for no report, says nothing.
type StoreReport struct {
	// FailingSince is the metadata index at which the node found the store unreachable, or 0 while it is reachable.
	FailingSince uint64 `json:"failing_since,omitempty"`
	// ReachedAfter is a metadata index that the node had applied before it reached the store. If it is above another node's
	// FailingSince, the outage is that node's alone.
	ReachedAfter uint64 `json:"reached_after,omitempty"`
	// ProbeMs is about how long the node takes to write, read and list. It is 0 in the answer of a release before 0.9.0, which shows only
	// that the store answers a HEAD.
	ProbeMs int64 `json:"probe_ms,omitempty"`
	// SlowSince is the metadata index at which the node found the store slow, or 0. Other nodes answer it as they do FailingSince.
	SlowSince uint64 `json:"slow_since,omitempty"`
	// Withdrawn says that the node has stopped its stream engine, and wants no work that needs the store. The lease holder then
	// takes over its WAL of the epoch WALEpoch, and no later one.
	Withdrawn bool  `json:"withdrawn,omitempty"`
	WALEpoch  int64 `json:"wal_epoch,omitempty"`
}

// Failing reports whether the node cannot reach the store.
func (r StoreReport) Failing() bool { return r.FailingSince > 0 }

// Slow reports whether the node finds the store slow.
func (r StoreReport) Slow() bool { return r.SlowSince > 0 }

func storeReportKey(node int32) string { return "cluster/store/" + strconv.Itoa(int(node)) }

// StoreReportOf returns the last report of a node, which may have died since.
func StoreReportOf(view *meta.State, node int32) (r StoreReport) {
	if stored, ok := view.Get(storeReportKey(node)); ok {
		_ = json.Unmarshal(stored.Value, &r) // an unreadable report says nothing, and its node replaces it
	}
	return r
}

// Command returns the command that stores the report of a node.
func (r StoreReport) Command(node int32) meta.Command {
	value, _ := json.Marshal(r) // plain data
	return meta.PutKv{Key: storeReportKey(node), Value: value}
}
