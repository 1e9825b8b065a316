package broker

import (
	"sync"
	"time"
)

// A connection is blocked when its window is full: it has as many unanswered writes as it ever sends without an answer. A log on an
// object store then stops gathering records for it. Writes are Produce requests and offset commits.
//
// No request says how large the window is, so it is learned from what the connection does:
//
//	write ... write   silence   answer   pause   write
//	`---- depth ----'
//
// If the client was silent until the answer, and went on soon after it, then the answer is what it was waiting for. A client that
// sends by its own clock does so only by chance, and seldom twice at the same depth. A wrong guess corrects itself: the answer comes
// sooner, the pause gets longer, and the evidence is gone.

const (
	// A window counts as known from knownScore on. Evidence adds one, up to maxScore, and its absence takes two away.
	knownScore = 2
	maxScore   = 4
	// pausePerSilence is how many times as long as its silence a client may pause. It may wait for another connection meanwhile,
	// as a consumer does that produces before it commits.
	pausePerSilence = 2
	// slowSilence is the wait from which a blocked client is reported as held up.
	slowSilence = 10 * time.Millisecond
)

// window learns how many writes a connection sends before it waits. The zero value is ready, and safe for concurrent use.
type window struct {
	mu         sync.Mutex
	unanswered int
	size       int // the depth of the last evidence
	score      int

	sentAt time.Time
	gap    time.Duration // between the last two writes, or 0 if an answer came between them

	// The first answer after the last write. answeredAt is zero until then.
	answeredAt time.Time
	silence    time.Duration
	depth      int
}

// flight is a connection's state with its newest write.
type flight struct {
	unanswered int  // including that write
	isFull     bool // the learned window is
	isSlow     bool // the connection's last wait was long enough to report
}

// sent counts a write that will be answered.
func (w *window) sent(now time.Time) flight {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.answeredAt.IsZero() {
		w.gap = now.Sub(w.sentAt)
	} else {
		w.judge(now.Sub(w.answeredAt))
		w.gap = 0
	}
	if w.unanswered == 0 {
		w.gap = 0
	}
	w.sentAt, w.answeredAt = now, time.Time{}
	w.unanswered++
	return flight{unanswered: w.unanswered, isFull: w.score >= knownScore && w.unanswered >= w.size, isSlow: w.silence >= slowSilence}
}

// judge weighs the pause between an answer and the next write.
func (w *window) judge(pause time.Duration) {
	hasWaited := w.silence > w.gap && pause < pausePerSilence*w.silence
	switch {
	case !hasWaited:
		w.score = max(w.score-2, 0)
	case w.depth == w.size:
		w.score = min(w.score+1, maxScore)
	default:
		w.size, w.score = w.depth, 1
	}
}

// answered counts the answer to the oldest write. It comes before the answer is sent, and so before the write that it releases.
func (w *window) answered(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.answeredAt.IsZero() {
		w.answeredAt, w.silence, w.depth = now, now.Sub(w.sentAt), w.unanswered
	}
	w.unanswered--
}
