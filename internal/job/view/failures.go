package view

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// Reads share another node's answer about its views for answerLife, and wait for a new one for at most answerWait.
	answerLife = time.Second
	answerWait = time.Second
)

// FailuresRequest is the body of view_failures.
type FailuresRequest struct {
	// Wake, unless 0, is the table of a view that should look for changes at once.
	Wake meta.TableID `json:"wake,omitempty"`
}

// Failures says why the views of one node are stopped. Only that node knows, since the reasons may quote rows.
type Failures struct {
	// Attempts counts those that the node had begun before it woke a view.
	Attempts int64                    `json:"attempts"`
	ByTable  map[meta.TableID]Failure `json:"by_table"`
}

// Failure describes the failure of a view's last attempt at a round.
type Failure struct {
	Reason  string `json:"reason"`
	Attempt int64  `json:"attempt"`
	// Definition is the version that the attempt had.
	Definition uint64 `json:"definition"`
	// IsDenial says that the creator lacks a right. Such a reason quotes no row.
	IsDenial bool `json:"is_denial,omitempty"`
	// NeedsPerson is [tablejob.NeedsPerson].
	NeedsPerson bool `json:"needs_person,omitempty"`
}

// Failures answers another node.
func (h *Host) Failures(ctx context.Context, body FailuresRequest) (Failures, error) {
	if err := auth.Authorize(ctx, auth.ClusterAction, auth.Cluster()); err != nil {
		return Failures{}, err
	}
	result := Failures{Attempts: h.attempts.Load(), ByTable: map[meta.TableID]Failure{}}
	for _, w := range h.workers.Workers() {
		if failure, fails := w.reportedFailure(); fails {
			result.ByTable[w.def.table] = failure
		}
		if w.def.table == body.Wake {
			supervisor.Wake(w.wake)
		}
	}
	return result, nil
}

func (w *worker) reportedFailure() (_ Failure, fails bool) {
	attempt := w.lastAttempt.Load() // first, so that the failure is not older
	if w.job.Failure(supervisor.Whole) == nil {
		return Failure{}, false
	}
	for _, f := range w.job.Failures() {
		if f.Part == supervisor.Whole {
			return Failure{
				Reason: fmt.Sprintf("%.2000s", tableservice.Message(f.Err)), Attempt: attempt, Definition: w.def.Version,
				IsDenial: tableservice.KindOf(f.Err) == tableservice.Denied, NeedsPerson: tablejob.NeedsPerson(w.job, f),
			}, true
		}
	}
	return Failure{}, false
}

// saveStopped sets [checkpoint.IsStopped]. It creates no checkpoint, since the view may have been dropped.
func (w *worker) saveStopped(ctx context.Context, isStopped bool) error {
	c, err := loadCheckpoint(w.o.Meta.View(), w.def.table)
	if err != nil || c.stored == 0 || c.IsStopped == isStopped {
		return err
	}
	c.IsStopped = isStopped
	return saveRecord(ctx, w.o.Meta, checkpointKey(w.def.table), c.stored, c)
}

// ask returns the failures of a node, which may be this one.
func (h *Host) ask(ctx context.Context, owner int32, request FailuresRequest) (result Failures, err error) {
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), askTimeout)
	defer cancel()
	switch owner {
	case h.o.NodeID:
		return h.Failures(ctx, request)
	case supervisor.NoOwner:
		return result, errors.New("no node can run it")
	}
	for _, node := range h.o.Tables.Nodes.OtherNodes() {
		if node.ID == owner {
			err := h.o.Tables.Nodes.CallNode(ctx, node, flightrpc.ActionViewFailures, request, &result)
			return result, err
		}
	}
	return result, fmt.Errorf("node %d is not running", owner)
}

type answer struct {
	Failures
	err error
}

// recentAnswer is the last one of another node.
type recentAnswer struct {
	mu       sync.Mutex // is held while the node is asked
	answer   answer
	received time.Time
}

// failureOf costs a call of another node at most once in answerLife.
func (h *Host) failureOf(ctx context.Context, owner int32, d *definition) (failure Failure, fails bool, _ error) {
	if owner == h.o.NodeID {
		if w, isRunning := h.workers.Get(d.table); isRunning {
			failure, fails = w.reportedFailure()
		}
		return failure, fails && failure.Definition >= d.Version, nil
	}
	known, _ := h.recent.LoadOrStore(owner, &recentAnswer{})
	recent := known.(*recentAnswer)
	recent.mu.Lock()
	defer recent.mu.Unlock()
	if time.Since(recent.received) > answerLife {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerWait) // other callers get the answer too
		defer cancel()
		recent.answer.Failures, recent.answer.err = h.ask(ctx, owner, FailuresRequest{})
		recent.received = time.Now()
	}
	failure, fails = recent.answer.ByTable[d.table]
	return failure, fails && failure.Definition >= d.Version, recent.answer.err
}
