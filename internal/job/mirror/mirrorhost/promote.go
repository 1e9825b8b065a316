package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// A promotion has two steps in the metadata. From Promoting on nothing is copied; each leader then ends the source's transactions and
// reports its committed log end. Promoted stores those ends and admits producers. Every step can be repeated.

const (
	// quietTime is how long the source's logs and offsets must stand still. Lag 0 alone may be a pause between two records.
	quietTime = time.Second
	// attemptTimeout ends an attempt before its request does.
	attemptTimeout = 20 * time.Second
	sealTimeout    = 5 * time.Second
	sealsAtOnce    = 16
)

// promotion is one attempt.
type promotion struct {
	host   *Host
	mirror *mirrorstate.Mirror
	names  []string // nil is all

	sourceEnds map[string][]int64 // by topic and partition, once both sides were found to agree
	resp       mirrorapi.Response
}

func (h *Host) promote(ctx context.Context, m *mirrorstate.Mirror, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	view := h.options.Meta.View()
	manager := h.manager(view)
	if manager != h.options.Env.NodeID {
		if req.Index != 0 || manager == supervisor.NoOwner {
			return &mirrorapi.Response{Waiting: "the nodes of this cluster are changing"}, nil
		}
		forwarded := *req
		forwarded.Index = view.Index()
		return h.ask(ctx, manager, &forwarded)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	p := &promotion{host: h, mirror: m, names: req.Topics}
	err := p.run(ctx, req.Force)
	if errors.As(err, new(waiting)) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, mirrorstate.ErrChanged) {
		p.resp.Waiting = err.Error()
		return &p.resp, nil
	}
	return &p.resp, err
}

func (p *promotion) warn(format string, args ...any) {
	p.resp.Warnings = append(p.resp.Warnings, fmt.Sprintf(format, args...))
}

// topics returns those of the promotion that are in a state.
func (p *promotion) topics(state partition.MirrorState) ([]*mirrorstate.Topic, error) {
	named, err := p.host.namedTopics(p.mirror, p.names)
	return slices.DeleteFunc(named, func(t *mirrorstate.Topic) bool { return t.State != state }), err
}

func (p *promotion) run(ctx context.Context, force bool) error {
	w, runs := p.host.workers.Get(p.mirror.Name)
	if runs {
		release, err := w.takeTurn(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	var err error
	switch {
	case p.mirror.Promoted:
	case force:
		err = p.describeLoss(ctx)
	case p.mirror.Paused:
		err = fmt.Errorf("mirror %q is paused: resume it, or use --force to promote what was copied", p.mirror.Name)
	case !runs || w.mirror.Version != p.mirror.Version:
		err = waitFor("the mirror is starting")
	default:
		err = p.proveEqual(ctx, w)
	}
	if err != nil {
		return err
	}
	if err := p.stopCopying(ctx); err != nil {
		return err
	}
	if err := p.admitProducers(ctx); err != nil {
		return err
	}
	if p.names != nil || p.mirror.Promoted {
		return nil
	}
	p.mirror.Promoted = true
	p.mirror.Paused = false
	p.mirror.WatchesSource = true
	return p.mirror.Save(ctx, p.host.options.Meta)
}

// proveEqual copies what is left, and returns nil if a comparison after quietTime finds that the source has not moved and that
// nothing differs but for what it adds as warnings.
func (p *promotion) proveEqual(ctx context.Context, w *worker) error {
	if w.conn.Load() == nil {
		problems := w.problems()
		if len(problems) > 0 {
			return errors.New(strings.Join(problems, "; "))
		}
		return waitFor("the mirror is starting")
	}
	left, err := p.topics(partition.Mirroring)
	if err != nil {
		return err
	}
	if p.names != nil && len(left) == 0 {
		return nil
	}
	copying, err := p.runPass(ctx, w, true)
	if err != nil || len(copying.mirrored) == 0 {
		return err
	}
	if !w.job.Wait(ctx, quietTime, nil) {
		return ctx.Err()
	}
	comparing, err := p.runPass(ctx, w, false)
	if err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(comparing.sourceEnds)) {
		if !slices.Equal(comparing.sourceEnds[topic], copying.sourceEnds[topic]) {
			return waitFor("producers still write to topic %q in the source", topic)
		}
	}
	p.sourceEnds = comparing.sourceEnds
	differences, warnings := comparing.outcome()
	p.resp.Warnings = slices.Concat(differences, warnings)
	return nil
}

// runPass stops after the records if they differ, so that a promotion that waits for them does not keep reading the registry.
func (p *promotion) runPass(ctx context.Context, w *worker, copies bool) (*pass, error) {
	pass := w.newPass()
	pass.copies = copies
	pass.thorough = true
	pass.promoting = true
	pass.only = p.names
	pass.runTopics(ctx)
	if err := pass.obstacle(); err != nil || len(pass.mirrored) == 0 {
		return pass, err
	}
	pass.runClientState(ctx)
	return pass, pass.obstacle()
}

// describeLoss says what a forced promotion may lose.
func (p *promotion) describeLoss(ctx context.Context) error {
	topics, err := p.topics(partition.Mirroring)
	if err != nil || len(topics) == 0 {
		return err
	}
	reported := p.host.gather(ctx, mirrorapi.NodeStatus, p.mirror.Name)
	for _, t := range topics {
		here := byIndex(reported.Partitions[t.Name])
		local, exists := p.host.options.Backend.Topics().ByID(t.ID)
		isCompacted := exists && local.Config.CleanupPolicy.Compacts()
		for index := range t.Partitions(p.host.options.Meta.View()) {
			at, led := here[index]
			if !led {
				if err := p.host.raiseEpochs(ctx, t); err != nil {
					return err
				}
				p.resp.Warnings = nil
				return waitFor("%s-%d has no leader here", t.Name, index)
			}
			p.warn("%s-%d: %s", t.Name, index, loss(at))
			if t.OwesKeyCheck(index, isCompacted && at.Copied > 0) {
				p.warn("%s-%d may have keys that the source has deleted", t.Name, index)
			}
		}
	}
	p.warn("offsets that groups committed in the source's last seconds may be missing, so they may read records again")
	return nil
}

func loss(p mirrorapi.Partition) string {
	text := fmt.Sprintf("whatever the source had from offset %d on is missing", p.End)
	if p.SeenMs != 0 {
		text += fmt.Sprintf("; at %s its end was %d", time.UnixMilli(p.SeenMs).UTC().Format(time.RFC3339), p.SourceEnd)
	}
	if p.OpenTransactions > 0 {
		text += fmt.Sprintf("; open transactions aborted: %d", p.OpenTransactions)
	}
	return text
}

func (p *promotion) stopCopying(ctx context.Context) error {
	topics, err := p.topics(partition.Mirroring)
	if err != nil {
		return err
	}
	for _, t := range topics {
		t.State = partition.Promoting
		t.Paused = nil
		t.SourceEnds = p.sourceEnds[t.Name]
		if err := t.Save(ctx, p.host.options.Meta); err != nil {
			return err
		}
	}
	return nil
}

func (p *promotion) admitProducers(ctx context.Context) error {
	topics, err := p.topics(partition.Promoting)
	if err != nil || len(topics) == 0 {
		return err
	}
	for _, t := range topics {
		if err := p.host.raiseEpochs(ctx, t); err != nil {
			return err
		}
	}
	if err := p.rewindForced(ctx, topics); err != nil {
		return err
	}
	// A leader answers only in the epoch that this node knows, so no producer can come before that of a rewind.
	if err := p.sealLogs(ctx, topics); err != nil {
		return err
	}
	for _, t := range topics {
		t.State = partition.Promoted
		t.PromotedMs = p.host.options.Env.Now().UnixMilli()
		if err := t.Save(ctx, p.host.options.Meta); err != nil {
			return err
		}
		p.host.options.Env.Log.Info("a mirrored topic was promoted", "mirror", t.Mirror, "topic", t.Name)
		p.resp.Promoted = append(p.resp.Promoted, t.Name)
	}
	return nil
}

// sealLogs has the leaders seal the logs of the topics, and sets their Ends.
func (p *promotion) sealLogs(ctx context.Context, topics []*mirrorstate.Topic) error {
	sealed := p.host.gather(ctx, mirrorapi.NodeSeal, p.mirror.Name)
	for _, t := range topics {
		ends := byIndex(sealed.Partitions[t.Name])
		t.Ends = nil
		for index := range t.Partitions(p.host.options.Meta.View()) {
			at, ok := ends[index]
			if !ok {
				return waitFor("%s-%d is not committed here yet %s", t.Name, index, strings.Join(sealed.Problems, "; "))
			}
			t.Ends = append(t.Ends, at.End)
		}
	}
	return nil
}

// rewindForced takes readers back to the ends of the topics whose promotion is forced, since a log may have lost records that were
// not copied again.
func (p *promotion) rewindForced(ctx context.Context, topics []*mirrorstate.Topic) error {
	forced := slices.DeleteFunc(slices.Clone(topics), func(t *mirrorstate.Topic) bool { return t.SourceEnds != nil })
	if len(forced) == 0 {
		return nil
	}
	if err := p.sealLogs(ctx, forced); err != nil {
		return err
	}
	// Another attempt may admit producers meanwhile. Either this one then sees its rewinds, or no producer has written by nowMs.
	nowMs := p.host.options.Env.Now().UnixMilli()
	if err := jobrecord.CatchUp(ctx, p.host.options.Meta); err != nil {
		return err
	}
	for _, t := range forced {
		if err := rewindAtEnds(ctx, p.host.options.Meta, t, nowMs); err != nil {
			return err
		}
	}
	return nil
}

// rewindAtEnds records a rewind at each end of a topic and begins its leader epoch, unless that is done. It fails if an election begins
// that epoch first: a share group that was loaded in it would count as rewound already.
func rewindAtEnds(ctx context.Context, log *meta.Log, t *mirrorstate.Topic, nowMs int64) error {
	view := log.View()
	topic, exists := view.TopicByID(t.ID)
	if !exists {
		return nil
	}
	epochs := leaderEpochs(view, topic)
	next := slices.Max(epochs) + 1
	var commands []meta.Command
	for index, end := range t.Ends {
		history := rewindstate.Of(view, topic, int32(index))
		rewound, found := history.EndAfter(-1)
		if !found || rewound > end || history.Epoch() > epochs[index] {
			commands = append(commands, rewindstate.Mark{Topic: t.ID, Partition: int32(index), Epoch: next}.Record(nowMs, 0, end)...)
		}
	}
	if len(commands) == 0 {
		return nil
	}
	checkNotBegun := func(head *meta.State) error {
		if topic, exists := head.TopicByID(t.ID); exists && slices.Max(leaderEpochs(head, topic)) >= next {
			return waitFor("the leaders of topic %q are changing", t.Name)
		}
		return nil
	}
	return log.DoIf(ctx, checkNotBegun, append(commands, meta.RaiseLeaderEpochsTo{ID: t.ID, Epoch: next})...)
}

// leaderEpochs returns them by partition.
func leaderEpochs(view *meta.State, topic *meta.Topic) (epochs []int32) {
	for index := range topic.Partitions() {
		epochs = append(epochs, rewindstate.LeaderEpoch(view, topic, index))
	}
	return epochs
}

// seal ends the mirroring of the logs that this node leads in topics that are being promoted, and reports those that are done.
func (h *Host) seal(ctx context.Context, m *mirrorstate.Mirror) (*mirrorapi.NodeReport, error) {
	ids, err := mirrorstate.ReserveProducerIDs(ctx, h.options.Meta)
	if err != nil {
		return nil, err
	}
	topics, err := mirrorstate.Topics(h.options.Meta.View(), m.Name)
	if err != nil {
		return nil, err
	}
	var logs []*partition.Log
	for _, t := range topics {
		if t.State == partition.Promoting {
			h.eachLed(t, func(log *partition.Log) { logs = append(logs, log) })
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	ends := make([]int64, len(logs))
	errs := make([]error, len(logs))
	err = parallel.Each(ctx, len(logs), sealsAtOnce, func(i int) {
		ends[i], errs[i] = logs[i].EndMirroring(ctx, ids.MayCollide)
	})
	if err != nil {
		return nil, err
	}
	r := &mirrorapi.NodeReport{Partitions: map[string][]mirrorapi.Partition{}}
	for i, log := range logs {
		if errs[i] != nil {
			r.Problems = []string{fmt.Sprintf("%s: %v", log, errs[i])}
			continue
		}
		r.Partitions[log.Topic()] = append(r.Partitions[log.Topic()], mirrorapi.Partition{Index: log.Index(), End: ends[i]})
	}
	return r, nil
}
