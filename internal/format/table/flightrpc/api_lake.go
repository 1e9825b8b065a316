package flightrpc

import (
	"encoding/json"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The actions on a table's Iceberg copy.
const (
	ActionSyncTable    = "sync_table"
	ActionDescribeLake = "describe_lake"
	ActionRefreshLake  = "refresh_lake" // between nodes, when an engine loads a table
	ActionWriteLake    = "write_lake"   // between nodes, as a part of a round
)

// OnLake is the body of sync_table, describe_lake and refresh_lake, which return a [protocol.LakeStatus].
type OnLake struct {
	protocol.Named
	// Forwarded is set between nodes. It makes a node that does not own the lake fail instead of forwarding the call.
	Forwarded bool `json:"forwarded,omitempty"`
}

// WriteLake is the body of write_lake. Task and the result are opaque.
type WriteLake struct {
	OnBucket
	Task json.RawMessage `json:"task"`
}
