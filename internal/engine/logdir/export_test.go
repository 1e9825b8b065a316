package logdir

// CleanerOffsets is the file cleaner-offset-checkpoint: the first offset that compaction has not covered. A partition
// without an entry has not been compacted.
func (d *Dir) CleanerOffsets() *Offsets { return &d.cleanerOffsets }

// CreatePartition creates the directory of a partition with its partition.metadata and returns its path when both
// are durable. It is [Creation.Partition] for one.
func (d *Dir) CreatePartition(p Partition, topicID UUID) (dir string, err error) {
	err = d.Create(1, func(c *Creation) error {
		dir, err = c.Partition(p, topicID)
		return err
	})
	if err != nil {
		return "", err
	}
	return dir, nil
}
