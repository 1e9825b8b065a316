package logtablet

// Summary describes a log without its rows.
type Summary struct {
	LogStart, HighWatermark int64
	// Bytes estimates the stored size.
	Bytes int64
	// The commit times of all retained batches, in ms since 1970, are in [MinTimestamp, MaxTimestamp].
	MinTimestamp, MaxTimestamp int64
	// TrimmedUntil is [Tablet.TrimmedUntil], or 0 if that is not known.
	TrimmedUntil int64
	// Unsourced has the latest consecutive batches without a source. They may be trimmed, or not yet durable.
	Unsourced Span

	firstSeenMs int64 // see [Summary.OldestMs]
}

// OffsetForTimestamp is [Tablet.OffsetForTimestamp], and returns false for a time that only the batches can resolve.
func (s Summary) OffsetForTimestamp(ms int64) (int64, bool) {
	if ms > s.MaxTimestamp || s.LogStart == s.HighWatermark {
		return s.HighWatermark, true
	}
	return s.LogStart, ms <= s.MinTimestamp
}

// Summary describes the log. It may be called after Close.
func (t *Tablet) Summary() Summary {
	s := Summary{LogStart: t.LogStart(), HighWatermark: t.HighWatermark(), Bytes: t.Size(), TrimmedUntil: t.TrimmedUntil()}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.MinTimestamp, s.MaxTimestamp = t.oldest.timestamp, t.maxTimestamp
	s.Unsourced = t.unsourced
	s.firstSeenMs = t.sightings.firstSeen(s.LogStart)
	return s
}

// StoredSummary describes the closed log with the offsets [start, end) from its writer snapshot. It returns false if the
// snapshot cannot tell, as after a crash; opening and closing the tablet renews it.
func StoredSummary(store Store, key string, start, end int64) (Summary, bool) {
	summary := Summary{LogStart: start, HighWatermark: end}
	value, version := store.Get(key)
	if version == 0 {
		return summary, start == end
	}
	s, err := decodeSnapshot(value)
	if err != nil || s.Offset != end || len(s.Sizes) == 0 {
		return summary, start == end
	}
	summary.Unsourced = s.Unsourced
	summary.TrimmedUntil = s.trimmedAt(start).Timestamp
	if start == end {
		return summary, true
	}
	summary.firstSeenMs = s.Sightings.firstSeen(start)
	s.Sizes.trim(start)
	summary.Bytes = s.Sizes.end().Bytes - s.Sizes[0].Bytes
	summary.MinTimestamp, summary.MaxTimestamp = s.MinTimestamp, s.MaxTimestamp
	return summary, true
}
