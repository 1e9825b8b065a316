package ingest

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// Some records are stored although their rows may be wrong, because they are mostly right and earlier releases have stored them.
// Reads warn of such a caveat while the progress counts it more often than the definition's resolution.

// caveatCounts is replaced, never changed in place.
type caveatCounts map[convert.Caveat]int64

// acceptedForGood is the count in a resolution that no progress reaches.
const acceptedForGood = math.MaxInt64

var caveatKinds = map[convert.Caveat]struct {
	text string
	// recurs means that the settings cause it for ever more records, so that accepting it once is enough.
	recurs bool
}{
	convert.CutTimes:        {text: "times were cut to microseconds, and only a column that is declared in ns keeps all digits", recurs: true},
	convert.RawInfinity:     {text: "an infinite date or timestamp is stored as Debezium's number for it, because its column takes no null", recurs: true},
	convert.ExcludedFromMap: {text: "--exclude names a field under one key of a map with a schema, which leaves it out under every key", recurs: true},
	convert.UncheckedKey:    {text: "it lacks a column of the source's key, so rows with the same primary key replace each other unchecked", recurs: true},
	convert.OtherDefault:    {text: "until the ingestion is rebuilt, records that lack a field have another default than their schema's latest version", recurs: true},
	convert.UnsureDefault:   {text: "the source has added a column that is NOT NULL without a default, serial or computed, and older rows lack its values"},
	convert.DeferredKey:     {text: "a flattened delete had other values than the row that it removed, which loses a row if the source's key is DEFERRABLE"},
	convert.LateEvent:       {text: "an event from before the topic gained partitions came late, and may have replaced a newer change of its key"},
	convert.TruncationOrder: {text: "an event's time and log position disagree on whether it came before a truncation, and its time has decided"},
	convert.Compacted:       {text: "compaction removed records from the topic before they were read"},
}

func (p *progress) addCaveats(kinds ...convert.Caveat) {
	if len(kinds) == 0 {
		return
	}
	counts := caveatCounts{}
	maps.Copy(counts, p.Caveats)
	for _, kind := range kinds {
		counts[kind]++
	}
	p.Caveats = counts
}

// openCaveats returns the sorted kinds that no user has accepted.
func (d *definition) openCaveats(counts caveatCounts) (open []convert.Caveat) {
	accepted := d.resolved().Caveats
	if len(counts)+len(accepted) == 0 || d.Refills != "" {
		return nil
	}
	for kind := range caveatKinds {
		if counts[kind] > accepted[kind] {
			open = append(open, kind)
		}
	}
	slices.Sort(open)
	return open
}

func (d *definition) describeCaveats(counts caveatCounts) (messages []string) {
	const format = "table %q may differ from its source: %s; 'tidemark ingest accept %s' ends this warning"
	for _, kind := range d.openCaveats(counts) {
		messages = append(messages, fmt.Sprintf(format, d.Table, caveatKinds[kind].text, d.Name))
	}
	return messages
}

// acceptedCaveats returns the counts of a resolution that leaves none open.
func (d *definition) acceptedCaveats(counts caveatCounts) caveatCounts {
	accepted := caveatCounts{}
	maps.Copy(accepted, d.resolved().Caveats)
	for _, kind := range d.openCaveats(counts) {
		accepted[kind] = counts[kind]
		if caveatKinds[kind].recurs {
			accepted[kind] = acceptedForGood
		}
	}
	return accepted
}

// detachedCaveats returns the counts of a resolution that leaves the same ones open for a new progress.
func (d *definition) detachedCaveats(counts caveatCounts) caveatCounts {
	detached := caveatCounts{}
	for kind, count := range d.resolved().Caveats {
		if count == acceptedForGood {
			detached[kind] = count
		}
	}
	for _, kind := range d.openCaveats(counts) {
		detached[kind] = -1
	}
	return detached
}
