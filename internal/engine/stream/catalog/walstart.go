package catalog

// OrderedFrom is an offset of a WAL from which all offsets have 19 digits.
const OrderedFrom = 1 << 60

// MayBeginAgain reports whether a node has used so many offsets that the WAL of its next epoch may begin at [OrderedFrom], below the
// recorded start. Epochs have keys of their own, so no key is used twice.
func MayBeginAgain(recordedStart int64) bool { return recordedStart >= 2*OrderedFrom }
