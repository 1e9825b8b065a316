package partition

import (
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
)

// The journal of a quiet node would keep its copy of a record for ever, also after the record or its topic was deleted. So both
// sides are erased some time after a round.

const defaultJournalMaxAge = 30 * time.Minute

// expireJournal waits, and then erases what the journal holds. Later rounds start another call.
func (f *Flusher) expireJournal() {
	j := &f.journal
	if !f.sleep(j.options.MaxAge) {
		return
	}
	j.writing.Lock()
	j.expires = false
	j.writing.Unlock()
	for erased := [2]bool{}; !erased[0] || !erased[1]; {
		side, logs, err := j.endSide()
		if errors.Is(err, journal.ErrFull) && !j.gaveUp.Load() {
			if !f.sleep(syncRetryDelay) {
				return
			}
			continue
		}
		if err != nil {
			j.giveUp(err)
			return
		}
		if !f.settleSide(side, logs) {
			return
		}
		if err := j.writer.Erase(side); err != nil {
			j.giveUp(err)
			return
		}
		j.free(side)
		erased[side] = true
	}
}

// endSide sends later rounds to the other side. It returns the one that has ended, and the logs of which that holds records.
func (j *sharedJournal) endSide() (side int, logs []*syncer, err error) {
	j.writing.Lock()
	defer j.writing.Unlock()
	if j.writer.Full() {
		return 0, nil, journal.ErrFull
	}
	next, err := j.writer.Turn()
	if err != nil {
		return 0, nil, err
	}
	side, logs = j.side, j.holds[j.side]
	j.side, j.holds[next] = next, nil
	return side, logs, nil
}

// sleep reports false if the flusher was closed meanwhile.
func (f *Flusher) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-f.stop:
		return false
	}
}
