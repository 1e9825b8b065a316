package ingest

import (
	"context"
	"time"
)

const (
	// roundInterval is how often small rounds begin under steady traffic. Each costs a put to the object store, however few records it has.
	roundInterval = 100 * time.Millisecond
	// burstRounds may follow each other at once, so that occasional records never wait.
	burstRounds = 4
	// fullRoundBytes is the size from which a round is worth its put, as while the ingestion catches up. It leaves a run the memory for a read.
	fullRoundBytes = 1 << 20
)

// pace lets the records of steady traffic share their rounds. It is not safe for concurrent use.
type pace struct {
	// awaited has a value when a caller waits for records to be stored.
	awaited <-chan struct{}
	// due is when the small rounds so far would have ended, had each taken roundInterval.
	due time.Time
}

// gather returns the chunks of a round: the first, those that follow it until the round may begin, and those that are queued by then,
// up to about maxBytes.
func (p *pace) gather(ctx context.Context, first chunk, queue <-chan chunk, maxBytes int64) (chunks []chunk, isFull bool) {
	chunks = []chunk{first}
	size := first.bytes
	if delay := time.Until(p.due.Add(-(burstRounds - 1) * roundInterval)); delay > 0 {
		timer := time.NewTimer(delay)
		defer timer.Stop()
		for waits := true; waits && size < fullRoundBytes; {
			select {
			case c := <-queue:
				chunks = append(chunks, c)
				size += c.bytes
			case <-p.awaited:
				p.due = time.Time{} // the caller's records may be in one of the next rounds
				waits = false
			case <-timer.C:
				waits = false
			case <-ctx.Done():
				waits = false
			}
		}
	}
	for size < maxBytes && len(queue) > 0 {
		c := <-queue
		chunks = append(chunks, c)
		size += c.bytes
	}
	if size >= fullRoundBytes {
		return chunks, true
	}
	if now := time.Now(); p.due.Before(now) {
		p.due = now
	}
	p.due = p.due.Add(roundInterval)
	return chunks, false
}
