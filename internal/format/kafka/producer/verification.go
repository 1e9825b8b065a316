package producer

import (
	"fmt"
	"maps"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
)

// guards is process-wide so that a guard of one log, or of an earlier state of it, never matches in another.
var guards atomic.Uint64

// verification is a transaction whose coordinator is being asked about its first batch.
type verification struct {
	guard          uint64
	usedMs         int64
	lowestSequence int32
	epoch          int16
	bumpsEpoch     bool
}

// HasOngoing reports whether a producer has an open transaction at exactly this epoch.
func (p *State) HasOngoing(id int64, epoch int16) bool {
	e := p.Producers[id]
	return e != nil && e.TxnFirst >= 0 && e.Epoch == epoch
}

func (p *State) checkEpoch(h *batch.Header) error {
	if e := p.Producers[h.ProducerID]; e != nil && h.ProducerEpoch < e.Epoch {
		return &logerr.ProducerEpochError{ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, CurrentEpoch: e.Epoch}
	}
	return nil
}

// StartVerification returns the guard that a batch must present to open a transaction, or 0 if one is open.
func (p *State) StartVerification(h *batch.Header, bumpsEpoch bool, nowMs, expirationMs int64) (uint64, error) {
	if err := p.checkEpoch(h); err != nil || p.HasOngoing(h.ProducerID, h.ProducerEpoch) {
		return 0, err
	}
	p.expireVerifications(nowMs, expirationMs)
	v, found := p.verifications[h.ProducerID]
	if !found {
		v.guard = guards.Add(1)
	}
	if !found || h.ProducerEpoch > v.epoch {
		v.epoch, v.lowestSequence, v.bumpsEpoch = h.ProducerEpoch, h.BaseSequence, bumpsEpoch
	} else if h.ProducerEpoch == v.epoch {
		v.lowestSequence = min(v.lowestSequence, h.BaseSequence)
	}
	v.usedMs = nowMs
	p.oldestVerification = min(p.oldestVerification, nowMs)
	if p.verifications == nil {
		p.verifications = map[int64]verification{}
	}
	p.verifications[h.ProducerID] = v
	return v.guard, nil
}

func (p *State) expireVerifications(nowMs, expirationMs int64) {
	if nowMs-p.oldestVerification < expirationMs {
		return
	}
	p.oldestVerification = nowMs
	maps.DeleteFunc(p.verifications, func(_ int64, v verification) bool {
		expired := nowMs-v.usedMs >= expirationMs
		if !expired {
			p.oldestVerification = min(p.oldestVerification, v.usedMs)
		}
		return expired
	})
}

// CheckVerified refuses a batch that would open a transaction without its producer's guard.
func (p *State) CheckVerified(h *batch.Header, guard uint64) error {
	e := p.Producers[h.ProducerID]
	switch {
	case !h.HasProducer() || h.IsControl() || (!h.IsTransactional() && e == nil):
		return nil
	case !h.IsTransactional():
		return e.admits(h)
	case p.HasOngoing(h.ProducerID, h.ProducerEpoch):
		return nil
	}
	if err := p.checkEpoch(h); err != nil {
		return err
	}
	v, found := p.verifications[h.ProducerID]
	if !found || guard != v.guard {
		return fmt.Errorf("%w: producer %d has no verified transaction in this partition", logerr.ErrInvalidTransactionState, h.ProducerID)
	}
	// An earlier batch whose verification failed is still to be retried.
	if (v.bumpsEpoch && h.BaseSequence != 0 && (e == nil || e.Retained == 0)) || h.BaseSequence > v.lowestSequence {
		err := &logerr.OutOfOrderSequenceError{
			ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, FirstSequence: h.BaseSequence, CurrentEpoch: -1, LastSequence: -1,
		}
		if e != nil {
			err.CurrentEpoch, err.LastSequence = e.Epoch, e.newest().LastSequence
		}
		return err
	}
	return nil
}

// CheckOpenedBelow refuses a marker that is meant for a transaction that began below limit, if the producer's open one began later.
// A limit of 0 is none.
func (p *State) CheckOpenedBelow(id, limit int64) error {
	if e := p.Producers[id]; e != nil && limit > 0 && e.TxnFirst >= limit {
		return fmt.Errorf("%w: the marker may be older than the transaction at offset %d", logerr.ErrInvalidTransactionState, e.TxnFirst)
	}
	return nil
}

// endVerification voids a producer's guard when one of its batches or markers is appended. The exception is the marker
// that bumps the epoch to that of the guard: it ends the transaction before the one being verified.
func (p *State) endVerification(h *batch.Header) {
	v, found := p.verifications[h.ProducerID]
	previous := h.IsControl() && v.bumpsEpoch && v.epoch == h.ProducerEpoch
	if found && h.IsTransactional() && !previous {
		delete(p.verifications, h.ProducerID)
	}
}
