// Package rewind corrects the stored positions of readers after a partition has lost records, so that its offsets are used again.
// Package rewindstate keeps the rewinds in the metadata, and docs/developing/protocol.md has the argument.
package rewind

// Rewind is the start of a leader epoch at which a partition may have lacked records that readers had seen.
type Rewind struct {
	// Epoch is above every leader epoch in which such records were read.
	Epoch int32 `json:"epoch"`
	// AtMs is when the leader recorded the rewind, in ms since 1970.
	AtMs int64 `json:"at_ms"`
	// Start and End are the offsets that were left. Every record from End on is new.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// History is the rewinds of one partition. The zero value is a partition that has never lost a record.
type History struct {
	// Rewinds are in the order of their epochs.
	Rewinds []Rewind
	// IsPending says that there is one more, whose end no leader has recorded yet. No stored position can be trusted until then.
	IsPending bool
	// NextEpoch is the first leader epoch that had not begun when the history was read, and may yet turn out to be a rewind.
	// It is 0 where no election or promotion can cause one while the reader runs.
	NextEpoch int32
}

// IsCompleteFor reports whether the history has every rewind up to a leader epoch.
func (h History) IsCompleteFor(epoch int32) bool {
	return !h.IsPending && (h.NextEpoch == 0 || epoch < h.NextEpoch)
}

// Offset returns where a reader goes on that stored an offset at a time. It is never out of range because of a rewind, since a
// consumer would then go by its auto.offset.reset, whose default skips the new records.
func (h History) Offset(offset, storedMs int64) int64 {
	for _, r := range h.Rewinds {
		if offset >= 0 && storedMs < r.AtMs {
			offset = min(max(offset, r.Start), r.End)
		}
	}
	return offset
}

// EndAfter returns the lowest end of the rewinds after a leader epoch, and false if there is none.
func (h History) EndAfter(epoch int32) (end int64, found bool) {
	for _, r := range h.Rewinds {
		if r.Epoch > epoch && (!found || r.End < end) {
			end, found = r.End, true
		}
	}
	return end, found
}

// Epoch returns that of the latest rewind, or 0.
func (h History) Epoch() int32 {
	if len(h.Rewinds) == 0 {
		return 0
	}
	return h.Rewinds[len(h.Rewinds)-1].Epoch
}
