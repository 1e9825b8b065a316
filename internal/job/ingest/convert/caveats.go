package convert

import "slices"

// Caveat is a kind of reason why a table may differ from its source, although no record has failed. The texts are stored.
type Caveat string

// The kinds of caveat.
const (
	CutTimes        Caveat = "cut_times"
	RawInfinity     Caveat = "raw_infinity"
	ExcludedFromMap Caveat = "excluded_from_map"
	UncheckedKey    Caveat = "unchecked_key"
	DeferredKey     Caveat = "deferred_key"
	LateEvent       Caveat = "late_event"
	TruncationOrder Caveat = "truncation_order"
	Compacted       Caveat = "compacted"
	OtherDefault    Caveat = "other_default"
	UnsureDefault   Caveat = "unsure_default"
)

// AddCaveat notes each kind once.
func (b *Batch) AddCaveat(kind Caveat) {
	if !slices.Contains(b.Caveats, kind) {
		b.Caveats = append(b.Caveats, kind)
	}
}

// findCaveats adds those that the conversion alone shows.
func (c *Converter) findCaveats(changes *Changes, b *Batch) {
	if b.Cut > 0 {
		b.AddCaveat(CutTimes)
	}
	if changes.excludesFromAllKeys {
		b.AddCaveat(ExcludedFromMap)
	}
	if doubts := changes.types.doubts; doubts != nil && doubts.differs {
		b.AddCaveat(OtherDefault)
		b.ChangedDefaults = doubts.changed
	}
	if changes.ContradictsTruncation {
		b.AddCaveat(TruncationOrder)
	}
	if c.debezium() && len(b.Index) > 0 && hasRawInfinity(b.Rows) {
		b.AddCaveat(RawInfinity)
	}
}
