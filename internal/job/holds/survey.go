package holds

import (
	"iter"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// source is a topic or a table.
type source struct {
	topic meta.TopicID
	table meta.TableID
}

// backlog is what jobs have yet to read of a source, on this node.
type backlog struct {
	source source
	kind   string // "topic" or "table"
	name   string
	// diskBytes is the part that is on this node's disk, and that any job holds.
	diskBytes int64
	// jobBytes also counts what is in an object store.
	jobBytes map[job]int64
}

// Logs gives access to the logs of a node.
type Logs struct {
	Topics *topicview.Catalog
	Tables *tablecatalog.Catalog
	// Partitions yields the open logs on disk, also those of followers.
	Partitions func() iter.Seq[*partition.Log]
	// TierBytes is the size of a partition in the object store.
	TierBytes func(*partition.Log) int64
	// BucketBytes estimates the size of a bucket's log from an offset on. It is 0 unless this node leads the bucket.
	BucketBytes func(id meta.BucketID, from int64) int64
	// IsStoreOnDisk says that the object store shares the disk of the partitions.
	IsStoreOnDisk bool
}

// survey adds up backlogs. It leaves out the sources that would keep their records without any job.
type survey struct {
	holds *Holds
	logs  Logs
	found map[source]*backlog
}

// backlogs does no I/O.
func (h *Holds) backlogs(logs Logs) map[source]*backlog {
	s := survey{holds: h, logs: logs, found: map[source]*backlog{}}
	state := h.log.View()
	s.addDiskTopics()
	s.addObjectTopics(state)
	s.addTables(state)
	return s.found
}

// isHeld reports whether an ingestion reads a topic that would otherwise lose records, by its settings or by following a mirror's source.
func (s *survey) isHeld(id meta.TopicID, c topicconfig.Config) bool {
	if !s.holds.ingestions.HasReaders(id) {
		return false
	}
	deletes := c.CleanupPolicy.Compacts() || (c.CleanupPolicy.Deletes() && c.RetentionMs >= 0)
	return deletes || mirrorstate.CheckWritable(s.holds.log.View(), id) != nil
}

// add counts one log. size returns its bytes from an offset on.
func (s *survey) add(of backlog, holds byJob, isOnDisk bool, size func(from int64) int64) {
	var most int64
	for j, hold := range holds {
		bytes := min(size(hold.From), hold.Bytes)
		if bytes <= 0 {
			continue
		}
		if s.found[of.source] == nil {
			of.jobBytes = map[job]int64{}
			s.found[of.source] = &of
		}
		s.found[of.source].jobBytes[j] += bytes
		most = max(most, bytes)
	}
	if isOnDisk && most > 0 {
		s.found[of.source].diskBytes += most
	}
}

func (s *survey) addDiskTopics() {
	for l := range s.logs.Partitions() {
		files, config := l.Segments(), l.Config()
		if files == nil || !s.isHeld(l.TopicID(), config) {
			continue
		}
		of := backlog{source: source{topic: l.TopicID()}, kind: "topic", name: l.Topic()}
		holds := s.holds.onPartition(l.TopicID(), l.Index(), 0)
		if !config.RemoteStorageEnable {
			s.add(of, holds, true, files.SizeFrom)
			continue
		}
		// No hold keeps a segment on disk that the tier has.
		s.add(of, holds, s.logs.IsStoreOnDisk, func(from int64) int64 {
			start, local := files.LogStart(), files.LocalLogStart()
			if from >= local || start >= local {
				return files.SizeFrom(from)
			}
			unread := float64(local-max(from, start)) / float64(local-start)
			return files.Size() + int64(unread*float64(max(s.logs.TierBytes(l)-files.Size(), 0)))
		})
	}
}

func (s *survey) addObjectTopics(state *meta.State) {
	for t := range s.logs.Topics.View(state).All() {
		if t.Config.Storage != topicconfig.StorageObject || !s.isHeld(t.ID, t.Config) {
			continue
		}
		buckets := topicview.MapOf(state, t)
		if buckets.Table == nil {
			continue
		}
		of := backlog{source: source{topic: t.ID}, kind: "topic", name: t.Name}
		for index := range int32(len(t.Partitions)) {
			s.addBucket(of, buckets.Partition(index).Bucket, s.holds.onPartition(t.ID, index, 0))
		}
	}
}

func (s *survey) addTables(state *meta.State) {
	for stored := range state.Tables() {
		t, err := s.logs.Tables.AsOf(state, stored.ID)
		if err == nil && (t.Options.EffectiveRetentionMs() > 0 || t.Options.LogRetentionMs > 0) {
			s.addTable(stored)
		}
	}
}

func (s *survey) addTable(t *meta.Table) {
	of := backlog{source: source{table: t.ID}, kind: "table", name: t.Name}
	for p := range t.Partitions() {
		for number := range p.Buckets() {
			id := meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: number}
			holds := s.holds.onBucket(id)
			if len(holds) == 0 { // all buckets have the same readers
				return
			}
			s.addBucket(of, id, holds)
		}
	}
}

func (s *survey) addBucket(of backlog, id meta.BucketID, holds byJob) {
	s.add(of, holds, s.logs.IsStoreOnDisk, func(from int64) int64 { return s.logs.BucketBytes(id, from) })
}
