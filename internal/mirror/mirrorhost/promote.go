package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/partition"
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

// notYet is a reason to try again.
type notYet struct{ error }

func waitFor(format string, args ...any) error { return notYet{fmt.Errorf(format, args...)} }

// promotion is one attempt.
type promotion struct {
	*Host
	mirror *mirrorstate.Mirror
	names  []string // none is all
	resp   mirrorapi.Response
}

func (h *Host) promote(ctx context.Context, m *mirrorstate.Mirror, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	view := h.Meta.View()
	if manager := h.manager(view); manager != h.Env.NodeID {
		if req.Index != 0 || manager < 0 {
			return &mirrorapi.Response{Waiting: "the nodes of this cluster are changing"}, nil
		}
		forwarded := *req
		forwarded.Index = view.Index()
		return h.ask(ctx, manager, &forwarded)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	p := &promotion{Host: h, mirror: m, names: req.Topics}
	err := p.run(ctx, req.Force)
	if _, again := errors.AsType[notYet](err); again || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, mirrorstate.ErrChanged) {
		p.resp.Waiting, err = err.Error(), nil
	}
	return &p.resp, err
}

func (p *promotion) warn(format string, args ...any) {
	p.resp.Warnings = append(p.resp.Warnings, fmt.Sprintf(format, args...))
}

// topics returns those of the promotion that are in a state.
func (p *promotion) topics(state partition.MirrorState) ([]*mirrorstate.Topic, error) {
	all, err := mirrorstate.Topics(p.Meta.View(), p.mirror.Name)
	if err != nil {
		return nil, err
	}
	for _, name := range p.names {
		if !slices.ContainsFunc(all, func(t *mirrorstate.Topic) bool { return t.Name == name }) {
			return nil, fmt.Errorf("mirror %q has no topic %q", p.mirror.Name, name)
		}
	}
	return slices.DeleteFunc(all, func(t *mirrorstate.Topic) bool {
		return t.State != state || p.names != nil && !slices.Contains(p.names, t.Name)
	}), nil
}

func (p *promotion) run(ctx context.Context, force bool) error {
	w := p.worker(p.mirror.Name)
	if w != nil {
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
	case w == nil || w.Version != p.mirror.Version:
		err = waitFor("the mirror is starting")
	case w.source == nil:
		err = errors.New(strings.Join(*w.problems.Load(), "; "))
	default:
		err = p.catchUp(ctx, w)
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
	p.mirror.Promoted, p.mirror.Sealed = true, nil
	return p.mirror.Save(ctx, p.Meta)
}

// catchUp returns nil once everything is copied and the source stands still.
func (p *promotion) catchUp(ctx context.Context, w *worker) error {
	source, err := mirrorfetch.Topics(ctx, w.source, w.SourceCluster, nil)
	if err != nil {
		return waitFor("%w; if it is gone for good, use --force", err)
	}
	problems, err := w.syncTopics(ctx, source)
	if err != nil && p.names == nil {
		return notYet{err}
	}
	topics, err := p.topics(partition.Mirroring)
	if err != nil || len(topics) == 0 {
		return err
	}
	before, err := p.checkCopied(ctx, w, topics, source)
	if err != nil {
		return err
	}
	if _, err := w.syncGroups(ctx, topics, true); err != nil {
		return notYet{err}
	}
	if err := errors.Join(w.syncACLs(ctx), w.syncSchemas(ctx, true)); err != nil {
		return notYet{err}
	}
	if err := backoff.Sleep(ctx, quietTime); err != nil {
		return err
	}
	groups, err := w.syncGroups(ctx, topics, true)
	if err != nil {
		return notYet{err}
	}
	if groups.changed > 0 {
		return waitFor("consumers still commit offsets in the source")
	}
	after, err := p.checkCopied(ctx, w, topics, source)
	if err != nil {
		return err
	}
	if after != before {
		return waitFor("producers still write to the source")
	}
	if p.names == nil {
		p.resp.Warnings = problems
	}
	if groups.found == 0 && w.Spec.Groups != "" { // a source hides groups without an error
		p.warn("the source shows no group with offsets in these topics; if it has some, the mirror's user lacks Describe on them: " +
			"set their offsets here before their consumers start")
	}
	for _, group := range groups.activeHere {
		p.warn("group %q has members here, so it keeps its own offsets", group)
	}
	for _, group := range groups.activeThere {
		p.warn("group %q still has members in the source; what they commit from now on is not copied", group)
	}
	return nil
}

// checkCopied returns the sum of the source's log ends if every partition here has reached its own.
func (p *promotion) checkCopied(ctx context.Context, w *worker, topics []*mirrorstate.Topic, source sourceTopics) (sum int64, err error) {
	var names []string
	for _, t := range topics {
		for index, reason := range t.Paused {
			return 0, fmt.Errorf("%s-%d is paused: %s; use --force to promote what was copied", t.Name, index, reason)
		}
		if source[t.Name] == nil {
			return 0, fmt.Errorf("the source does not show topic %q: check the rights of the mirror's user there. "+
				"If the topic is gone, delete it here, or promote it with --force", t.Name)
		}
		names = append(names, t.Name)
	}
	ends, err := kadm.NewClient(w.source).ListEndOffsets(ctx, names...)
	if err = errors.Join(err, ends.Error()); err != nil {
		return 0, waitFor("listing the source's offsets: %w", err)
	}
	reported := p.gather(ctx, mirrorapi.NodeStatus, w.Name)
	var lag int64
	var obstacle error
	for _, t := range topics {
		here := byIndex(reported.Partitions[t.Name])
		for index := range int32(len(source[t.Name].Partitions)) {
			end, listed := ends.Lookup(t.Name, index)
			at, led := here[index]
			sum += end.Offset
			lag += max(end.Offset-at.End, 0)
			switch {
			case !listed || !led || at.State != mirrorapi.Mirroring:
				return 0, waitFor("%s-%d is %s", t.Name, index, strings.TrimSuffix(cmp.Or(at.State, mirrorapi.Starting)+": "+at.Reason, ": "))
			case at.End > end.Offset:
				obstacle = waitFor("producers still write to the source")
			case at.OpenTransactions > 0:
				obstacle = waitFor("%s-%d has an open transaction in the source", t.Name, index)
			}
		}
	}
	if lag > 0 {
		return 0, waitFor("the lag is %d", lag)
	}
	return sum, obstacle
}

func byIndex(partitions []mirrorapi.Partition) map[int32]mirrorapi.Partition {
	all := map[int32]mirrorapi.Partition{}
	for _, p := range partitions {
		all[p.Index] = p
	}
	return all
}

// describeLoss says what a forced promotion may lose.
func (p *promotion) describeLoss(ctx context.Context) error {
	topics, err := p.topics(partition.Mirroring)
	if err != nil || len(topics) == 0 {
		return err
	}
	reported := p.gather(ctx, mirrorapi.NodeStatus, p.mirror.Name)
	for _, t := range topics {
		here := byIndex(reported.Partitions[t.Name])
		for index := range t.Partitions(p.Meta.View()) {
			at, led := here[index]
			if !led {
				if err := p.raiseEpochs(ctx, t); err != nil {
					return err
				}
				p.resp.Warnings = nil
				return waitFor("%s-%d has no leader here", t.Name, index)
			}
			p.warn("%s-%d: %s", t.Name, index, loss(at))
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
		t.State, t.Paused = partition.Promoting, nil
		if err := t.Save(ctx, p.Meta); err != nil {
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
		if err := p.raiseEpochs(ctx, t); err != nil {
			return err
		}
	}
	sealed := p.gather(ctx, mirrorapi.NodeSeal, p.mirror.Name)
	for _, t := range topics {
		ends := byIndex(sealed.Partitions[t.Name])
		for index := range t.Partitions(p.Meta.View()) {
			at, ok := ends[index]
			if !ok {
				return waitFor("%s-%d is not committed here yet %s", t.Name, index, strings.Join(sealed.Problems, "; "))
			}
			t.Ends = append(t.Ends, at.End)
		}
		t.State = partition.Promoted
		if err := t.Save(ctx, p.Meta); err != nil {
			return err
		}
		p.Env.Log.Info("a mirrored topic was promoted", "mirror", t.Mirror, "topic", t.Name)
		p.resp.Promoted = append(p.resp.Promoted, t.Name)
	}
	return nil
}

// seal ends the mirroring of the logs that this node leads in topics that are being promoted, and reports those that are done.
func (h *Host) seal(ctx context.Context, m *mirrorstate.Mirror) (*mirrorapi.NodeReport, error) {
	ids, err := mirrorstate.ReserveProducerIDs(ctx, h.Meta)
	if err != nil {
		return nil, err
	}
	topics, err := mirrorstate.Topics(h.Meta.View(), m.Name)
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
	ends, errs := make([]int64, len(logs)), make([]error, len(logs))
	if err := parallel.Each(ctx, len(logs), sealsAtOnce, func(i int) { ends[i], errs[i] = logs[i].EndMirroring(ctx, ids.MayCollide) }); err != nil {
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
