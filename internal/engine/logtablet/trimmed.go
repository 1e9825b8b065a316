package logtablet

import "context"

// trimmed says that no row below Offset was committed after Timestamp, in ms since 1970.
type trimmed struct {
	Offset    int64 `json:"offset"`
	Timestamp int64 `json:"timestamp"`
}

// TrimChangelog is [Tablet.Trim], but first reads the commit time of the last row that goes, for [Tablet.TrimmedUntil].
func (t *Tablet) TrimChangelog(ctx context.Context, offset int64) error {
	if offset <= t.LogStart() || offset > t.HighWatermark() {
		return t.Trim(ctx, offset)
	}
	last, err := t.probe(ctx, offset-1)
	t.mu.Lock()
	if err != nil { // a damaged batch must not prevent the trim that removes it
		last.Timestamp = t.maxTimestamp
	}
	if offset > t.trimmed.Offset {
		t.trimmed = trimmed{Offset: offset, Timestamp: last.Timestamp}
	}
	t.mu.Unlock()
	return t.Trim(ctx, offset)
}

// TrimmedUntil returns a time in ms since 1970 after which no trimmed row was committed, or 0 if none is trimmed. It is the
// commit time of the last one after [Tablet.TrimChangelog]. It may be later after any other trim, or after an open whose
// snapshot is older than the trim.
func (t *Tablet) TrimmedUntil() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.trimmed.Offset < t.LogStart() {
		return t.clock()
	}
	return t.trimmed.Timestamp
}

// hasUnsavedTrim reports whether [Tablet.TrimmedUntil] is more exact than it would be after reopening.
func (t *Tablet) hasUnsavedTrim() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.trimmed != t.savedTrimmed
}

// trimmedAt returns what the snapshot knows of the rows below start. A log is never trimmed past its snapshot.
func (s snapshot) trimmedAt(start int64) trimmed {
	if s.Trimmed.Offset >= start {
		return s.Trimmed
	}
	return trimmed{Offset: min(start, s.Offset), Timestamp: s.MaxTimestamp}
}
