package sharefetch

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// A failed record takes three durable steps: the coordinator notes the failure, the dead-letter topic stores the record, and the
// coordinator finishes it. After a crash between them, the next queue finds the failure and stores the record, perhaps a second time.

// DeadLetters are failed records of one partition, for the group's dead-letter topic.
type DeadLetters struct {
	Group  string
	To     DeadLetterSettings
	From   *partition.Log
	Ranges []sharestate.Range // in order
}

// DeadLetterSettings say where a group's failed records go.
type DeadLetterSettings struct {
	Topic       string // empty if there is none
	CopyRecords bool   // with their keys and values
}

const (
	deadLettersAtOnce = 1000
	deadLetterTimeout = 30 * time.Second
	deadLetterRetry   = time.Second
	deadLetterWarning = time.Minute // between two warnings of one queue
)

// settleFailedLocked prepares the next write. Without a dead-letter topic it finishes the failed records, and returns those that are
// thereby given up. Otherwise it returns those to forward once the write has made their failure durable.
func (q *queue) settleFailedLocked() (givenUp []sharestate.Range, letters *DeadLetters) {
	if !q.state.HasFailed() || q.isForwarding {
		return nil, nil
	}
	to := q.manager.o.Coordinator.ShareSettings(q.key.group).DeadLetters
	if to.Topic != "" {
		return nil, &DeadLetters{Group: q.key.group, To: to, From: q.log, Ranges: q.state.Failed(deadLettersAtOnce)}
	}
	failed := q.state.Failed(math.MaxInt64)
	q.state.FinishFailed(failed)
	return sharestate.WithFailure(failed, sharestate.Exhausted), nil
}

// warnOfGivingUp comes before the write that finishes the records, since a kill or a lost answer can follow a write that takes effect.
// If the write takes none, the records are named again later.
func (q *queue) warnOfGivingUp(ranges []sharestate.Range) {
	if len(ranges) == 0 {
		return
	}
	q.manager.o.Log.Warn("a share group gives up records at its delivery limit, and has no dead-letter topic", "group", q.key.group,
		"partition", q.log.String(), "offsets", offsetsText(ranges))
}

func offsetsText(ranges []sharestate.Range) string {
	texts := make([]string, len(ranges))
	for i, r := range ranges {
		texts[i] = fmt.Sprint(r.First)
		if r.Last > r.First {
			texts[i] += fmt.Sprint("-", r.Last)
		}
	}
	return strings.Join(texts, ",")
}

// forward stores dead letters beside the queue's writes, so that a slow topic delays no acknowledgement. It then asks for a write, which
// finishes them or tries again, and which ends the queue if another leader has loaded the state.
func (q *queue) forward(letters DeadLetters) {
	ctx, cancel := context.WithTimeout(q.ctx, deadLetterTimeout)
	stored, err := q.manager.o.StoreDeadLetters(ctx, letters)
	cancel()
	q.manager.o.Exhausted(sharestate.Count(sharestate.WithFailure(stored, sharestate.Exhausted)))
	if err != nil {
		q.warnOfWaiting(letters, err)
		_ = backoff.Sleep(q.ctx, deadLetterRetry)
		if !q.serves(q.log) || !q.log.Leads() {
			q.stop(partition.ErrNotLeader)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isForwarding = false
	if q.ctx.Err() == nil {
		q.state.FinishFailed(stored)
		q.commitLocked().wake = true // a partition with too many unfinished ranges reads on
	}
}

func (q *queue) warnOfWaiting(letters DeadLetters, err error) {
	now := q.manager.o.Machine()
	if q.ctx.Err() != nil || now.Sub(q.warnedAt) < deadLetterWarning {
		return
	}
	q.warnedAt = now
	q.manager.o.Log.Warn("records of a share group wait for its dead-letter topic", "group", q.key.group, "partition", q.log.String(),
		"offset", letters.Ranges[0].First, "topic", letters.To.Topic, "error", err)
}
