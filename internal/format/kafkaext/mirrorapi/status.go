package mirrorapi

// The states of mirrors, topics and partitions.
const (
	Starting  = "starting"  // not yet compared with the source
	Mirroring = "mirroring" // copying, or caught up
	Failing   = "failing"   // retrying after an error
	Paused    = "paused"    // by an operator, or a partition that no longer continues the source's log
	Promoting = "promoting"
	Promoted  = "promoted"
)

// Mirror is a mirror and its progress.
type Mirror struct {
	Name  string `json:"name"`
	State string `json:"state"`
	Spec
	Progress
	Mirrored []Topic `json:"mirrored_topics"`
	// Problems are what keeps topics, settings, offsets, ACLs or schemas from being copied.
	Problems []string `json:"problems,omitempty"`
}

// Progress counts offsets, which are records unless the topic is compacted or has transactions.
type Progress struct {
	Copied int64 `json:"copied"`
	Lag    int64 `json:"lag"`
	// CatchUpRate is by how many offsets a second the lag has been shrinking. It is negative while the lag grows.
	CatchUpRate float64 `json:"catch_up_rate"`
}

// Add adds the progress of a part.
func (p *Progress) Add(part Progress) {
	p.Copied += part.Copied
	p.Lag += part.Lag
	p.CatchUpRate += part.CatchUpRate
}

// Topic is a mirrored topic.
type Topic struct {
	Name  string `json:"name"`
	State string `json:"state"`
	Progress
	Partitions []Partition `json:"partitions"`
}

// Partition is a mirrored partition as its leader sees it.
type Partition struct {
	Index int32  `json:"partition"`
	State string `json:"state"`
	Progress
	// End is the high watermark here. SourceEnd is the source's, as seen at SeenMs (since 1970), or -1.
	End              int64  `json:"end"`
	SourceEnd        int64  `json:"source_end"`
	SeenMs           int64  `json:"seen_ms,omitempty"`
	OpenTransactions int    `json:"open_transactions,omitempty"`
	Reason           string `json:"reason,omitempty"`
	// ConfirmedAgoMs is how long ago the source's log was last found to continue this one. It is 0 if that is not known.
	ConfirmedAgoMs int64 `json:"confirmed_ago_ms,omitempty"`
	// DeletionSuspended says that the leader keeps what the source deletes.
	DeletionSuspended bool `json:"deletion_suspended,omitempty"`
}

// NodeReport is what one node knows of one mirror.
type NodeReport struct {
	// Partitions are those that it leads, by topic.
	Partitions map[string][]Partition `json:"partitions,omitempty"`
	Problems   []string               `json:"problems,omitempty"`
}
