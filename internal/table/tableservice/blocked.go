package tableservice

// idempotentWindow is how many batches a writer with an id may have in flight to a bucket.
const idempotentWindow = 5

// EndOfInput says that the client sends nothing more and waits for its batches, which are then stored sooner at the cost of
// more PUTs. Only Flush and Close may follow.
func (w *Writer) EndOfInput() {
	if w.only != nil {
		w.only.expedite()
	}
	for _, s := range w.sinks {
		s.expedite()
		if remote, ok := s.remote.(interface{ EndOfInput() }); ok {
			remote.EndOfInput()
		}
	}
}

// expedite tells a local bucket that its writer is blocked.
func (s *sink) expedite() {
	if s.local != nil {
		s.local.Log.Expedite()
	}
}
