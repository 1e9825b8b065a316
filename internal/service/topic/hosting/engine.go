package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// Open recovers and opens the logs of all topics.
func (s *Set) Open(ctx context.Context) error {
	settled := s.meta.View()
	if err := s.data.Settle(settled, s.strayed); err != nil {
		return err
	}
	if err := s.dropStaleJournal(); err != nil {
		return err
	}
	if err := s.data.TakeMarker(); err != nil {
		return err
	}
	if err := s.settleJournal(ctx); err != nil {
		return err
	}
	view := s.meta.View()
	var err error
	if view.Clustered() {
		err = s.openReplicas(ctx, settled)
	} else {
		err = s.openAlone(ctx)
	}
	if err != nil {
		return err
	}
	s.opened = true
	s.resumeDeletions(view)
	return nil
}

// openAlone opens the logs of a node outside a cluster. It returns once the metadata has the rewinds of those that have lost records.
func (s *Set) openAlone(ctx context.Context) error {
	if err := s.raiseLeaderEpochs(ctx); err != nil {
		return err
	}
	plans := s.planLogs(s.meta.View())
	s.unverified.Store(true) // the checkpoints are the evidence of a loss
	if err := s.openLogs(ctx, plans); err != nil {
		return err
	}
	if err := s.markShortLogs(ctx, plans); err != nil {
		return err
	}
	s.unverified.Store(false)
	for mark := range rewindstate.Marks(s.meta.View()) {
		s.Apply(mark.Topic) // which begins the marked epoch; nothing else uses the set yet
	}
	return s.recordRewinds(ctx)
}

// openEngine creates what all logs share. It opens nothing on disk.
func (s *Set) openEngine() {
	c := s.config
	s.topics = observe.NewTopics(s.env.Reg, s.observed)
	s.logEnv = kafkalog.NewEnv(kafkalog.EnvOptions{
		FS: s.data.FS, Now: s.env.Now, Events: s.env.Traces.KafkaLogs(s.keepsAside(observe.KafkaLogs(s.env.Reg, s.env.Log, s.topics))),
		MaxOpenFiles: c.MaxOpenFiles, Volume: s.data.Path, DataDir: s.data.Path,
		TailBytes: c.TailBytes, TailFromBytes: s.tailFromBytes(),
		// A fixed pause would be a fixed rate, and could keep a follower from ever catching up.
		PaceColdRead: func(took time.Duration) { backoff.Yield(s.AppendsWaiting(), took) },
	})
	s.flusher = partition.NewFlusher(partition.FlusherOptions{
		Workers: c.SyncWorkers, MaxUnsyncedBytes: c.MaxUnsyncedBytes - c.TailBytes, Now: s.env.Now, Journal: s.journalOptions(),
	})
	s.maintainer = partition.NewMaintainer(partition.MaintainerOptions{
		Now: s.env.Now, InitialDelay: c.InitialTaskDelay, RetentionInterval: c.RetentionCheck,
		ProducerExpiry: c.ProducerExpiry, ProducerExpiryInterval: c.ProducerCheck,
	})
	s.followProducerExpiry()
	s.checkpoints = s.newCheckpoints()
	s.openSpace()
	s.logEvents = s.env.Traces.Partitions(observe.Partitions(s.env.Reg, s.env.Log, s.topics))
	reportPass := func(topic string, index int32, doing string, err error) {
		task := failing.Task{Kind: failing.Retention, Topic: topic, Part: fmt.Sprintf("partition %d (%s)", index, doing)}
		s.env.Failures.ReportPass(task, cmp.Or(c.RetentionCheck, 5*time.Minute), err)
	}
	observeFailure := s.logEvents.MaintenanceFailed
	s.logEvents.MaintenanceFailed = func(e partition.MaintenanceFailed) {
		observeFailure(e)
		reportPass(e.Topic, e.Partition, e.Doing, e.Err)
	}
	s.logEvents.Maintained = func(topic string, index int32, doing string) { reportPass(topic, index, doing, nil) }
	s.watchFullDisk()
	observe.Hosting(s.env.Reg, s.partitions.hosting)
	observe.Flusher(s.env.Reg, s.flusher.Stats)
}

// raiseLeaderEpochs begins a new term of every partition after an unclean start, and of partitions whose directories are
// missing or were just brought back: the end of the log that clients knew may not have survived.
func (s *Set) raiseLeaderEpochs(ctx context.Context) error {
	topics := s.termsThatEnded(s.meta.View())
	if len(topics) == 0 {
		return nil
	}
	if !s.data.Clean {
		s.env.Metrics.UncleanStarts.Inc()
		s.env.Log.Warn("the last stop was not clean: logs are checked before they are served", "topics", len(topics))
	}
	for chunk := range slices.Chunk(topics, raiseAtOnce) {
		if err := s.endTerms(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

// endTerms raises the leader epochs of partitions, along with other commands that may be applied twice. The stream engine can renew
// the node's epoch at the same time.
func (s *Set) endTerms(ctx context.Context, topics []meta.TopicPartitions, others ...meta.Command) error {
	if len(topics) == 0 {
		return s.meta.DoAll(ctx, others...)
	}
	return s.config.Member.WithEpoch(func(epoch int64) error {
		raise := meta.RaiseLeaderEpochs{Node: s.env.NodeID, NodeEpoch: epoch, Topics: topics}
		return s.meta.DoAll(ctx, append([]meta.Command{raise}, others...)...)
	})
}

// termsThatEnded lists the partitions that must not continue in the term of the last process.
func (s *Set) termsThatEnded(view *meta.State) (topics []meta.TopicPartitions) {
	there := make(map[logdir.Partition]bool, len(s.data.Found.Partitions))
	for _, found := range s.data.Found.Partitions {
		there[found.Name.Partition] = !s.data.Restored[found.Name.Partition]
	}
	for t := range view.Topics() {
		if onObjectStore(s.catalog.Topic(view, t).Config) {
			continue
		}
		ended := meta.TopicPartitions{ID: t.ID}
		for i := range t.Partitions() {
			if !there[logdir.Partition{Topic: t.Name, Index: i}] {
				ended.Partitions = append(ended.Partitions, i)
			}
		}
		switch {
		case !s.data.Clean:
			ended.Partitions = nil // all of them
			topics = append(topics, ended)
		case len(ended.Partitions) > 0:
			topics = append(topics, ended)
		}
	}
	return topics
}

// raiseAtOnce is how many topics fit in one entry of the metadata log.
const raiseAtOnce = 10_000

// strayed reports a directory that was moved aside.
func (s *Set) strayed(from, to string) {
	s.env.Metrics.StrayDirectories.Inc()
	s.env.Log.Warn("a directory whose topic the metadata does not know was moved aside; nothing in it was changed",
		"from", from, "to", to)
}

// logPlan is one log to open.
type logPlan struct {
	topic  string
	index  int32
	id     meta.TopicID
	dir    string
	config topicconfig.Config
	epoch  int32
	clean  bool
	cached bool // the watermark is of a log that followed the page cache
	host   *hosted

	summary   *kafkalog.Summary // of the log when it was closed, or nil
	hasFailed bool              // this process had it open until it failed on a full disk

	recovered, watermark, trimmed int64 // from the checkpoints, or -1
	start                         int64 // where a log that is created begins, or -1 for an existing one
}

// planLogs lists every log in the metadata, and adds each topic to the table.
func (s *Set) planLogs(view *meta.State) []logPlan {
	plans := make([]logPlan, 0, view.PartitionCount())
	for t := range view.Topics() {
		if onObjectStore(s.catalog.Topic(view, t).Config) {
			continue
		}
		count := t.Partitions()
		h := &hosted{name: t.Name, logs: make([]*partition.Log, count), errs: make([]error, count)}
		h.applied, h.stale = s.catalog.Topic(view, t), view.Clustered()
		config := h.applied.Config
		for i := range count {
			p := logPlan{
				topic: t.Name, index: i, id: t.ID, dir: s.data.PartitionPath(t.Name, i), config: config,
				epoch: t.LeaderEpoch(i), clean: s.data.Clean && !s.data.Restored[logdir.Partition{Topic: t.Name, Index: i}],
				host: h, start: -1,
			}
			p.recovered, p.watermark, p.trimmed = s.data.Checkpointed(t.Name, i)
			p.cached = s.data.PageCached(t.Name, i)
			p.summary = s.data.TakeSummary(t.ID, i)
			plans = append(plans, p)
		}
		s.partitions.add(t.ID, h)
	}
	return plans
}

// openLogs opens logs, several at a time. A log that cannot be opened is not served: its clients get its error, and all
// others are served.
func (s *Set) openLogs(ctx context.Context, plans []logPlan) error {
	s.config.Progress.Enter("opening partitions", len(plans))
	s.env.Metrics.LogsToOpen.Set(float64(len(plans)))
	report := max(len(plans)/10, 1)
	lacking := make([]bool, len(plans))
	err := parallel.Each(ctx, len(plans), s.config.RecoveryThreads, func(i int) {
		p := plans[i]
		opened := s.config.Progress.Opening(fmt.Sprintf("%s-%d", p.topic, p.index))
		defer opened()
		recovered := s.recovering(ctx, p)
		l, err := s.openLog(p)
		recovered(err)
		s.partitions.opened(p.host, p.index, l, err)
		lacking[i] = lacksRoom(err)
		s.env.Metrics.LogsOpened.Inc()
		if done := s.config.Progress.Step(); done%report == 0 && len(plans) > report {
			s.env.Log.Info("opening partitions", "done", done, "total", len(plans))
		}
	})
	var later []logPlan
	for i, p := range plans {
		if lacking[i] {
			later = append(later, p)
		}
	}
	s.reopenLater(later)
	return err
}

// openLog opens a log, or returns why it is not served.
func (s *Set) openLog(p logPlan) (*partition.Log, error) {
	l, err := s.tryLog(p)
	return l, s.unserved(p, err)
}

// tryLog opens a log.
func (s *Set) tryLog(p logPlan) (*partition.Log, error) {
	if err := s.waits.of(p.dir); err != nil {
		return nil, err
	}
	p, err := s.prepare(p)
	if err != nil {
		return nil, err
	}
	l, err := partition.Open(s.logOptions(p))
	if err != nil || !s.endsBeforeTier(p, l) {
		return l, err
	}
	return s.replaceOutdated(p, l)
}

// unserved returns the error for clients of a log that could not be opened, and logs the full cause.
func (s *Set) unserved(p logPlan, err error) error {
	if err == nil {
		return nil
	}
	s.env.Log.Error("a partition is not served", "topic", p.topic, "partition", p.index, "dir", p.dir, "error", err)
	switch reason := storageReason(err); {
	case isDamage(err):
		err = &DamagedError{Topic: p.topic, Partition: p.index, Err: err}
	case reason != "":
		err = &ChangeFailedError{Reason: reason, Err: err}
	case !errors.Is(err, partition.ErrStorage):
		err = fmt.Errorf("%w: %w", partition.ErrStorage, err)
	}
	return err
}

// prepare makes sure that a log's directory exists and belongs to the topic. A missing one is created, and begins where
// the old one is known to have ended, so that no offset is assigned twice.
func (s *Set) prepare(p logPlan) (logPlan, error) {
	missing, err := s.data.CheckPartition(p.topic, p.index, p.id)
	if err != nil || !missing {
		return p, err
	}
	if s.isMirroring(p) { // it gets the same records at the same offsets again
		p.recovered, p.watermark, p.trimmed = -1, -1, -1
	}
	p.start = max(p.recovered, p.watermark, p.trimmed)
	s.env.Log.Error("the directory of a partition is gone: a new one begins where the old one is known to have ended",
		"topic", p.topic, "partition", p.index, "dir", p.dir, "offset", max(p.start, 0))
	_, err = s.data.MakePartition(p.topic, p.index, p.id)
	return p, err
}

func (s *Set) isMirroring(p logPlan) bool {
	return s.config.Mirror != nil && s.config.Mirror(p.topic, p.id, p.index)().State == partition.Mirroring
}

func (s *Set) logOptions(p logPlan) partition.Options {
	var mirror func() partition.Mirror
	if s.config.Mirror != nil {
		mirror = s.config.Mirror(p.topic, p.id, p.index)
	}
	return s.withTier(p, partition.Options{
		Mirror: mirror, Move: s.watchMove(p.id), Holds: s.config.Holds, Admit: s.config.Admit, Sealed: topicseal.Watch(s.meta, p.id),
		Env: s.logEnv, Flusher: s.flusher, Maintainer: s.maintainer, Now: s.env.Now,
		Dir: p.dir, Topic: p.topic, Index: p.index, TopicID: p.id, Config: p.config, LeaderEpoch: p.epoch,
		Clean: p.clean, Summary: p.summary, RecoveryPoint: p.recovered, HighWatermark: p.watermark, LogStart: p.start,
		PageCached: p.cached, Replica: s.replicaOptions(p), Tier: s.config.Tier,
		Changed: s.checkpoints.moved, Room: s.roomFor(p.topic), Events: s.logEvents,
	})
}

// resumeDeletions removes the directories of topics whose deletion an earlier process did not finish.
func (s *Set) resumeDeletions(view *meta.State) {
	inPlace := map[string]bool{} // the next start needs the key to finish such a deletion
	for _, found := range s.data.Found.Partitions {
		inPlace[datadir.DeletingKey(found.Topic)] = true
	}
	var keys []string
	for key := range view.List(datadir.DeletingPrefix) {
		if !inPlace[key] {
			keys = append(keys, key)
		}
	}
	if view.Clustered() { // once this node is active again
		s.removeLater(nil, keys, time.Minute)
		keys = nil
	}
	s.removeLater(s.data.Found.Deleted, keys, 0)
}

// closePartitions syncs and closes every log, several at a time, and writes the checkpoints and, if all went well, the
// marker that lets the next start trust them. On a full disk only the marker is missing.
func (s *Set) closePartitions() error {
	err := s.finishPartitions()
	if onlyFull(err) {
		s.env.Log.Warn("the disk is full: the marker of a clean stop could not be written, so the next start checks the logs", "error", err)
		return nil
	}
	return err
}

// onlyFull reports whether an error, or every one of several joined errors, says that the disk is full.
func onlyFull(err error) bool {
	several, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return vfs.IsNoSpace(err)
	}
	for _, each := range several.Unwrap() {
		if !onlyFull(each) {
			return false
		}
	}
	return true
}

// finishPartitions is closePartitions for every kind of end. A start that failed early has nothing to write, and nor has
// a node whose data directory vanished: what is in its place is not its own.
func (s *Set) finishPartitions() error {
	s.checkpoints.stop()
	logs := slices.Collect(s.partitions.all())
	errs := partition.CloseAll(s.logEnv, logs, s.flushWorkers())
	if err := errors.Join(append(errs, s.data.StillThere())...); err != nil {
		return err
	}
	if !s.data.Taken || s.unverified.Load() {
		return nil
	}
	for _, file := range s.checkpoints.all {
		if err := file.write(); err != nil {
			return err
		}
	}
	if !s.opened || len(s.partitions.unopened()) > 0 || !s.putBackWaiting() {
		return nil // unopened logs were not checked; the next start does that
	}
	if err := s.flusher.RemoveJournal(); err != nil {
		return err
	}
	s.writeClosedLogs(logs)
	s.data.Root.MarkLoaded()
	return s.data.Root.WriteCleanShutdown(s.config.Member.Epoch())
}

func (s *Set) flushWorkers() int {
	if s.config.SyncWorkers > 0 {
		return s.config.SyncWorkers
	}
	return partition.DefaultSyncWorkers
}

// closeEngine stops what all logs share.
func (s *Set) closeEngine() error {
	s.maintainer.Close()
	s.flusher.Close()
	return s.logEnv.Close()
}

// writeClosedLogs writes what the logs were when they were closed. Without it the next start looks at the logs.
func (s *Set) writeClosedLogs(logs []*partition.Log) {
	summaries := make([][]byte, len(logs))
	_ = parallel.Each(context.Background(), len(logs), s.flushWorkers(), func(i int) { // the context does not end
		if summary, ok := logs[i].Summary(); ok {
			summaries[i], _ = summary.MarshalBinary() // it does not fail
		}
	})
	var closed []logdir.ClosedLog
	for i, l := range logs {
		if summaries[i] != nil {
			closed = append(closed, logdir.ClosedLog{Topic: l.TopicID(), Partition: l.Index(), Summary: summaries[i]})
		}
	}
	left, err := s.data.Root.WriteClosedLogs(closed)
	if err != nil {
		s.env.Log.Warn("what is known of the closed logs could not be written, so the next start looks at them", "error", err)
	}
	if left > 0 {
		s.env.Log.Warn("what is known of some closed logs found no room in the file for it, so the next start looks at them", "logs", left)
	}
}

// recovering begins the span of opening a log after an unclean stop. Other opens are too quick to be worth tracing.
func (s *Set) recovering(ctx context.Context, p logPlan) func(err error) {
	if p.clean {
		return func(error) {}
	}
	_, done := s.env.Traces.Work(ctx, "recover log", "topic", p.topic, "partition", p.index)
	return done
}

// AppendsWaiting reports whether any append waits for a sync.
func (s *Set) AppendsWaiting() bool { return s.flusher.Stats().UnsyncedBytes > 0 }

// UnsyncedBytes returns the size of the records that wait for a sync, and of the logs' tails in memory.
func (s *Set) UnsyncedBytes() int64 { return s.flusher.Stats().UnsyncedBytes + s.logEnv.TailBytes() }
