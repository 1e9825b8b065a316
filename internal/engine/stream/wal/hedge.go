package wal

import (
	"slices"
	"time"
)

const (
	// The percentile is computed over the last hedgeSamples PUTs, and is trusted from minHedgeSamples on.
	hedgePercentile = 95
	hedgeSamples    = 128
	minHedgeSamples = 20
	// doublingBytes is the size of an object whose PUT is expected to take twice as long as that of an empty one.
	doublingBytes = 4 << 20

	// One hedge is earned by putsPerHedge stored objects, and at most maxSavedHedges are saved up.
	putsPerHedge   = 10
	maxSavedHedges = 5
	// throttledPause is how long nothing is hedged after the store has asked its callers to slow down.
	throttledPause = 30 * time.Second

	// A hedge that loses multiplies the delay by backoffStep, and one that wins divides it. Each stored object takes a little of
	// that back, so a store on which no hedge wins gets about one for 200 objects.
	backoffStep  = 1.5
	backoffDecay = 0.998
	maxBackoff   = 1000
)

// hedgePolicy decides when a slow PUT is hedged, that is, sent a second time. It does no I/O and reads no clock; its owner locks it.
//
// Hedges that lose make later ones wait longer, and do not turn them off. On S3 most PUTs beyond the percentile are only a little
// late and beat their hedge, while about one in a thousand takes seconds.
type hedgePolicy struct {
	minDelay time.Duration // 0 turns hedging off
	maxBytes int64

	recent      []time.Duration // of successful requests, scaled to an empty object; oldest first
	backoff     float64         // multiplies the delay; at least 1
	credit      int             // in stored objects
	pausedUntil time.Time
	openBytes   int64 // of the hedged objects that still have a request under way
}

func newHedgePolicy(limits Limits) hedgePolicy {
	return hedgePolicy{minDelay: limits.HedgeAfter, maxBytes: limits.IdleBytes, backoff: 1}
}

func sizeFactor(size int) float64 { return 1 + float64(size)/doublingBytes }

// delay returns after how long the PUT of an object is slow; false if that is not known.
func (p *hedgePolicy) delay(size int) (time.Duration, bool) {
	if p.minDelay == 0 || len(p.recent) < minHedgeSamples {
		return 0, false
	}
	sorted := slices.Sorted(slices.Values(p.recent))
	usual := max(sorted[(len(sorted)-1)*hedgePercentile/100], p.minDelay)
	return time.Duration(float64(usual) * sizeFactor(size) * p.backoff), true
}

// stored records how long the request took that was the first to succeed for an object.
func (p *hedgePolicy) stored(size int, took time.Duration) {
	if len(p.recent) == hedgeSamples {
		p.recent = p.recent[1:]
	}
	p.recent = append(p.recent, time.Duration(float64(took)/sizeFactor(size)))
	p.credit = min(p.credit+1, maxSavedHedges*putsPerHedge)
	p.backoff = max(p.backoff*backoffDecay, 1)
}

func (p *hedgePolicy) throttled(now time.Time) { p.pausedUntil = now.Add(throttledPause) }

// begin reports whether an object may be hedged now. If so, the caller must call judge and end.
func (p *hedgePolicy) begin(size int, now time.Time) bool {
	isOverMemory := p.openBytes > 0 && p.openBytes+int64(size) > p.maxBytes
	if isOverMemory || p.credit < putsPerHedge || now.Before(p.pausedUntil) {
		return false
	}
	p.credit -= putsPerHedge
	p.openBytes += int64(size)
	return true
}

// judge records whether a hedge was the first request to succeed.
func (p *hedgePolicy) judge(hasWon bool) {
	if hasWon {
		p.backoff = max(p.backoff/backoffStep, 1)
		return
	}
	p.backoff = min(p.backoff*backoffStep, maxBackoff)
}

// end records that all requests for a hedged object have ended.
func (p *hedgePolicy) end(size int) { p.openBytes -= int64(size) }
