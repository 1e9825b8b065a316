package replay

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
)

// Position is the place of a record in its topic.
type Position struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// before orders positions as the errors table does.
func (p Position) before(other Position) bool {
	return p.Partition < other.Partition || (p.Partition == other.Partition && p.Offset < other.Offset)
}

// IsBelow reports whether p lies before its partition's element of offsets. A missing element counts as 0.
func (p Position) IsBelow(offsets []int64) bool {
	return int(p.Partition) < len(offsets) && p.Offset < offsets[p.Partition]
}

// order says how a table's rows depend on the order in which the changes of a key arrive.
type order int

const (
	// anyOrder is the order of a log table.
	anyOrder order = iota
	// deletesInOrder means that upserts give the same row in any order, as with a version column or with sums.
	deletesInOrder
	// lastWins means that a change replaces the whole row.
	lastWins
	// mergedInOrder means that the row keeps a part of earlier changes, as with some aggregates or when the first row wins.
	mergedInOrder
)

// facts is everything on which the decision about one record depends. Times are in ms since 1970.
type facts struct {
	at Position
	// producedMs is the record's timestamp, or -1 if it has none.
	producedMs int64
	// existedMs is a time at which the record existed by the servers' clocks, or -1 if none is known. It is before producedMs if the
	// producer's clock ran ahead.
	existedMs int64
	// marginMs is how long before existedMs the record may have been produced.
	marginMs int64
	last     reason.Reason
	// isRedacted means that only the errors table's copy is left, without the excluded fields.
	isRedacted bool
	// nextOffset is where the ingestion's saved progress stands in the record's partition.
	nextOffset int64
	// truncation is the place of the latest one, or nil.
	truncation *Position
	order      order

	// inTopic means that the topic still has the record, and therefore all that came later with its key.
	inTopic bool
	// unknownUntilMs is a time up to which other writers may have changed any key unseen, or 0.
	unknownUntilMs int64
	// keys has an entry for each row of the record. It is empty if the record gives no primary key.
	keys []keyChanges
	// upsertsOfDeleted has, for each key that the record deletes, the upserts that keys leaves out because they commute.
	upsertsOfDeleted []keyChanges
	// recordKey has the changes of records that give no primary key any more, as after a change of the format, but have the same
	// record key. They may have been stored, so they count as changes of all its rows.
	recordKey keyChanges
	// doubts has the records that may have changed one of its keys, depending on the settings under which they were stored.
	doubts []keyChanges
	// expiredMs is the latest time at which the row of one of its keys expired, or 0.
	expiredMs int64
	// forgottenUntilMs is a time up to which records were stored under unknown settings, or 0.
	forgottenUntilMs int64
}

// keyChanges is the latest changes of a key that the table has, or that the ingestion has yet to read.
type keyChanges struct {
	// records has the latest record of each partition.
	records []recordChange
	// writtenMs is the commit time of the latest change by another writer, or 0.
	writtenMs int64
}

type recordChange struct {
	Position
	timeMs int64
}

// decide returns why a record must stay in the errors table even if it fits, or false if it may be stored. Where the order of two
// changes cannot be told, the stored one wins.
func decide(f facts) (why reason.Reason, stays bool) {
	switch {
	case f.last.Code.IsFinal():
		return f.last, true
	case f.at.Offset >= f.nextOffset:
		return reason.ForStillReading(f.last), true
	case f.truncation != nil && f.truncation.Partition == f.at.Partition && f.truncation.Offset > f.at.Offset:
		return reason.Newf(reason.Truncated, "not replayed: the table was truncated after it"), true
	case f.isRedacted:
		return reason.Newf(reason.OriginalGone, "not replayed: its excluded fields were only in the topic, which no longer has it"), true
	case f.order == anyOrder:
		return reason.Reason{}, false
	case len(f.keys) == 0:
		return reason.Newf(reason.OrderUnknown, "not replayed: its key could not be compared with those of later records"), true
	}
	if why, found := f.newerChange(); found {
		return why, true
	}
	switch {
	case slices.ContainsFunc(f.keys, f.mayHaveNewer), slices.ContainsFunc(f.upsertsOfDeleted, f.mayHaveNewer), f.mayHaveNewer(f.recordKey):
		return reason.Newf(reason.OrderUnknown,
			"not replayed: a timestamp is missing or may have run ahead, so a stored change of its key may be newer"+reason.RebuildHint), true
	case slices.ContainsFunc(f.doubts, f.mayHaveNewer), f.forgottenUntilMs > 0 && f.forgottenUntilMs >= f.earliestMs():
		return reason.Newf(reason.OrderUnknown,
			"not replayed: its key could not be compared with those of later records, which may have been stored under other settings"+reason.RebuildHint), true
	case f.order != lastWins && f.expiredMs > 0 && f.expiredMs >= f.earliestMs():
		return reason.Newf(reason.OrderUnknown, "not replayed: the row that it would have been merged with has expired"), true
	case !f.inTopic:
		return reason.Newf(reason.OrderUnknown, "not replayed: the topic no longer has it, so a newer record of its key may be gone too"), true
	case f.unknownUntilMs > 0 && f.unknownUntilMs >= f.earliestMs():
		return reason.Newf(reason.OrderUnknown,
			"not replayed: the table's changelog does not go back to its time, so a newer write of its key would not show"+reason.RebuildHint), true
	}
	return reason.Reason{}, false
}

// earliestMs returns a time before which the record did not exist.
func (f facts) earliestMs() int64 { return f.existedMs - f.marginMs }

// newerChange returns the reason that a newer change of any of the record's keys gives.
func (f facts) newerChange() (why reason.Reason, found bool) {
	isNotNewer := func(changes keyChanges) bool { return !f.hasNewer(changes) }
	why, replacesAll := f.newerThan(f.recordKey)
	if !replacesAll && !slices.ContainsFunc(f.keys, isNotNewer) {
		why, replacesAll = f.newerThan(f.keys[0])
	}
	switch {
	case replacesAll && f.order != mergedInOrder:
		return why, true
	case replacesAll || slices.ContainsFunc(f.keys, f.hasNewer) || slices.ContainsFunc(f.upsertsOfDeleted, f.hasNewer):
		return reason.Newf(reason.OutOfOrder, "not replayed: a newer change of its key is stored, which replaces only a part of it"+reason.RebuildHint), true
	}
	return reason.Reason{}, false
}

func (f facts) hasNewer(changes keyChanges) bool {
	_, found := f.newerThan(changes)
	return found
}

// mayHaveNewer is [facts.hasNewer], but also true where a timestamp that is missing or ran ahead leaves the order open.
func (f facts) mayHaveNewer(changes keyChanges) bool {
	isPlausible := f.existedMs >= 0 && f.existedMs == f.producedMs
	isUnordered := func(c recordChange) bool { return c.Partition != f.at.Partition && (!isPlausible || c.timeMs < 0) }
	hasUnorderedWrite := changes.writtenMs > 0 && changes.writtenMs >= f.earliestMs()
	return f.hasNewer(changes) || hasUnorderedWrite || slices.ContainsFunc(changes.records, isUnordered)
}

// newerThan compares within a partition by offset, and otherwise by time.
func (f facts) newerThan(changes keyChanges) (why reason.Reason, found bool) {
	if changes.writtenMs > 0 && f.existedMs >= 0 && changes.writtenMs >= f.existedMs {
		return reason.ForWrittenSince(), true
	}
	for _, c := range changes.records {
		if c.Partition == f.at.Partition && c.Offset > f.at.Offset {
			return reason.Newf(reason.NewerRecord, "not replayed: the newer record at offset %d has its key", c.Offset), true
		}
		if c.Partition != f.at.Partition && f.producedMs >= 0 && c.timeMs >= f.producedMs {
			return reason.Newf(reason.NewerRecord, "not replayed: a newer record in partition %d has its key", c.Partition), true
		}
	}
	return why, false
}
