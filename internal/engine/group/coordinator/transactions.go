package coordinator

// TransactionalCommit stores offsets that take effect when the producer's transaction commits. The records of its
// output must be appended as a batch of that transaction. It is answered with a [CommitAnswer].
type TransactionalCommit struct {
	Commit
	ProducerID int64
}

func (s *Shard) commitInTransaction(t Ticket, r *TransactionalCommit) {
	if err := s.checkTransactionalCommit(&r.Commit); err != nil {
		s.reply(t, &CommitAnswer{Err: err})
		return
	}
	a, records := s.offsetRecords(&r.Commit)
	for _, record := range records {
		s.append(record)
	}
	s.settled(func(err error) {
		if err != nil {
			return
		}
		for _, record := range records {
			s.Replay(Entry{At: s.position + 1, Record: record, ProducerID: r.ProducerID})
		}
	})
	s.replySettled(t, a, func(err error) Answer { return &CommitAnswer{Err: err} })
}

// checkTransactionalCommit fences a consumer that has lost its partitions (KIP-447). Older producers name no member and
// rely on their transactional id instead.
func (s *Shard) checkTransactionalCommit(r *Commit) error {
	g := s.groups[r.Group]
	switch {
	case r.Group == "":
		return ErrInvalidGroup
	case r.Generation < 0 && (g == nil || g.isEmpty() || (r.MemberID == "" && r.InstanceID == "")):
		return nil
	case g == nil:
		return ErrGroupNotFound
	case g.consumer != nil:
		return g.checkConsumerCommit(r)
	}
	_, _, err := s.memberOf(r.Group, r.MemberID, r.InstanceID, r.Generation)
	return err
}

// dropUnstable applies a tombstone to open transactions too, as compaction will.
func (s *Shard) dropUnstable(r OffsetRecord) {
	for _, open := range s.pending {
		delete(open, groupPartition{r.Group, r.Topic, r.Partition})
	}
}

// unstableOffsets returns tombstones for the offsets that open transactions have stored for a group.
func (s *Shard) unstableOffsets(group string) []OffsetRecord {
	var records []OffsetRecord
	for _, open := range s.pending {
		for key := range open {
			if key.group == group {
				records = append(records, OffsetRecord{Group: group, Topic: key.topic, Partition: key.partition})
			}
		}
	}
	return records
}

// groupOrUnstable returns a group, or nil. As in Kafka, one whose only offsets are in open transactions exists and is empty,
// although the shard keeps it only from their commit on.
func (s *Shard) groupOrUnstable(id string) *group {
	g := s.groups[id]
	if g == nil && len(s.unstableOffsets(id)) > 0 {
		return newGroup(s, id)
	}
	return g
}
