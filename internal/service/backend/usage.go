package backend

import _ "embed"

// DiskSpace is the space on the file system of the data, in bytes. Total is 0 if it is not known.
type DiskSpace struct {
	Free    int64 `json:"free"`
	Total   int64 `json:"total"`
	Reserve int64 `json:"reserve"` // below it producers are refused; 0 if there is none
}

// TopicUsage is the sum of a topic's partitions.
type TopicUsage struct {
	Name       string `json:"name"`
	Internal   bool   `json:"internal,omitempty"`
	Partitions int    `json:"partitions"`
	Offline    int    `json:"offline,omitempty"` // partitions that could not be opened or accept no records
	Records    int64  `json:"records"`           // offsets from log start to high watermark
	Bytes      int64  `json:"bytes"`             // of the record files

	// What was written since the node started. The difference of two answers gives a rate.
	WrittenRecords int64 `json:"written_records"`
	WrittenBytes   int64 `json:"written_bytes"`
}

// Queue shows how much memory of [Options.QueuedMaxRequestBytes] is in use, and how many requests wait for more.
type Queue struct {
	Bytes   int64 // held by requests that are read, decoded and answered
	Waiting int   // requests whose connections are not read until others are done
}

// FetchSessions describes the cache of fetch sessions (KIP-227).
type FetchSessions struct {
	Sessions   int
	Partitions int64 // of all sessions
	// Evictions counts the sessions that the cache has ended, because they were unused or to admit another.
	Evictions int64
}

// TrafficKind says why records were sent.
type TrafficKind string

// The kinds of traffic.
const (
	TrafficProduce   TrafficKind = "produce"
	TrafficConsume   TrafficKind = "consume"
	TrafficShare     TrafficKind = "share"     // to a member of a share group
	TrafficReplicate TrafficKind = "replicate" // to a follower on disk
	TrafficRelay     TrafficKind = "relay"     // to a [Relay] that could not use the store
)

// Traffic describes the records of one topic in a request or a response.
type Traffic struct {
	Kind     TrafficKind
	Topic    string
	ClientID string
	// Rack is the client's, as in [RequestDone]. NamesRack says that its fetch had that rack, and not only its client id.
	Rack      string
	NamesRack bool
	Bytes     int64
}
