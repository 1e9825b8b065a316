package producer

// Summarised is a producer with everything that is remembered of it.
type Summarised struct {
	Id    int64
	Entry Entry
}

// LoadSummary puts in what a summary says, except for the producers that have expired.
func (p *State) LoadSummary(producers []Summarised, nowMs, expirationMs int64) {
	for _, s := range producers {
		if s.Entry.TxnFirst < 0 && nowMs-s.Entry.LastTimestamp >= expirationMs {
			continue
		}
		e := s.Entry
		p.Producers[s.Id] = &e
		if e.TxnFirst >= 0 {
			p.Begin(OpenTxn{First: e.TxnFirst, ProducerID: s.Id})
		}
	}
}

// Implausible says what keeps the entry from being one of a log that ends there, or is empty.
func (e *Entry) Implausible(end int64) string {
	if e.Epoch < -1 || e.CoordinatorEpoch < -1 || e.TxnFirst < -1 || e.TxnFirst >= end {
		return "a producer that is none"
	}
	for i, b := range e.Window() {
		if b.OffsetDelta < 0 || b.FirstOffset() < 0 || b.LastOffset >= end || b.LastSequence < -1 ||
			(i > 0 && b.FirstOffset() <= e.Batches[i-1].LastOffset) {
			return "batches of a producer that are none"
		}
	}
	return ""
}
