package batch

// IsEmptyControl reports whether the header belongs to a control batch without a record. Compaction by Kafka, and by earlier
// releases, may leave one of an expired marker. It means nothing, and aiokafka and kafka-python cannot read past it.
func (h Header) IsEmptyControl() bool { return h.IsControl() && h.Count == 0 }

// Placeholder returns a batch without records and without a producer that has the offsets, leader epoch and largest timestamp
// of h. Consumers advance past it.
func Placeholder(h Header) Batch {
	h.Attributes &^= attrControl | attrTransactional
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	return RetainEmpty(h)
}
