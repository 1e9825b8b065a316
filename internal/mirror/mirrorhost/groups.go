package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/partition"
)

// commitsAtOnce is how many groups are committed at the same time.
const commitsAtOnce = 16

// groupSync is the outcome of copying offsets.
type groupSync struct {
	found       int      // groups with offsets in these topics that the source shows
	changed     int      // groups whose offsets were written
	activeHere  []string // groups that were left alone
	activeThere []string // groups of these topics with members in the source
}

// copiedEpoch is the leader epoch of the offsets that a mirror commits. It is one of the source's range, so clients can validate it,
// and it tells these offsets from those that a consumer committed here.
func copiedEpoch(t *mirrorstate.Topic) int32 { return t.FirstEpoch - 1 }

// offsetToCopy returns what to commit here for an offset of the source, given the log's end and the group's offset here. An offset
// that a consumer committed here only moves forward.
func offsetToCopy(source kadm.Offset, here kadm.Offset, hasHere bool, end int64, epoch int32) (kadm.Offset, bool) {
	next := source
	next.At, next.LeaderEpoch = min(source.At, end), epoch
	switch {
	case source.At < 0:
		return next, false
	case !hasHere || here.At < 0:
		return next, true
	case here.LeaderEpoch == epoch:
		return next, next.At != here.At || next.Metadata != here.Metadata
	}
	return next, next.At > here.At
}

// syncGroups copies the committed offsets in those of the topics that are still mirrored. With stable, it fails while a
// transaction in the source holds some.
func (w *worker) syncGroups(ctx context.Context, topics []*mirrorstate.Topic, stable bool) (done groupSync, err error) {
	mirrored := map[string]*mirrorstate.Topic{}
	for _, t := range topics {
		if t.State == partition.Mirroring {
			mirrored[t.Name] = t
		}
	}
	if len(mirrored) == 0 || w.Spec.Groups == "" {
		return done, nil
	}
	theirs, activeThere, sourceErr := w.sourceOffsets(ctx, mirrored, stable)
	done.found, done.activeThere = len(theirs), activeThere
	if len(theirs) == 0 {
		return done, sourceErr
	}
	local := kadm.NewClient(w.local)
	ends, endsErr := local.ListEndOffsets(ctx, slices.Collect(maps.Keys(mirrored))...)
	groups := slices.Sorted(maps.Keys(theirs))
	ours := local.FetchManyOffsets(ctx, groups...)
	written, errs := make([]bool, len(groups)), make([]error, len(groups))
	stopped := parallel.Each(ctx, len(groups), commitsAtOnce, func(i int) {
		here := ours[groups[i]]
		if errs[i] = cmp.Or(here.Err, here.Fetched.Error()); errs[i] != nil {
			return
		}
		var commit kadm.Offsets
		for _, o := range theirs[groups[i]] {
			end, known := ends.Lookup(o.Topic, o.Partition)
			committed, has := here.Fetched.Lookup(o.Topic, o.Partition)
			next, differs := offsetToCopy(o, committed.Offset, has, end.Offset, copiedEpoch(mirrored[o.Topic]))
			if known && end.Err == nil && differs {
				commit.Add(next)
			}
		}
		if written[i] = len(commit) > 0; written[i] {
			errs[i] = commitOffsets(ctx, local, groups[i], commit)
		}
	})
	err = cmp.Or(stopped, endsErr, ends.Error())
	for i, group := range groups {
		switch {
		case errors.Is(errs[i], kerr.UnknownMemberID): // the coordinator's refusal for a group with members
			done.activeHere = append(done.activeHere, group)
		case errs[i] != nil:
			err = cmp.Or(err, fmt.Errorf("group %q: %w", group, errs[i]))
		case written[i]:
			done.changed++
		}
	}
	if err != nil {
		err = fmt.Errorf("committing the source's offsets here: %w", err)
	}
	return done, cmp.Or(sourceErr, err)
}

func commitOffsets(ctx context.Context, admin *kadm.Client, group string, offsets kadm.Offsets) error {
	answers, err := admin.CommitOffsets(ctx, group, offsets)
	return cmp.Or(err, answers.Error())
}

// sourceOffsets returns the offsets in the topics by group, also with an error about other groups.
func (w *worker) sourceOffsets(ctx context.Context, topics map[string]*mirrorstate.Topic, stable bool,
) (offsets map[string][]kadm.Offset, active []string, err error) {
	source := kadm.NewClient(w.source)
	listed, err := source.ListGroups(ctx)
	groups := slices.DeleteFunc(listed.Groups(), func(name string) bool {
		return !w.patterns.groups.Match(name) || slices.Contains([]string{"share", "connect", "sr"}, listed[name].ProtocolType)
	})
	if stable {
		ctx = kadm.RequireStable(ctx)
	}
	offsets = map[string][]kadm.Offset{}
	fetched := source.FetchManyOffsets(ctx, groups...)
	for _, group := range groups {
		failed := fetched[group].Err
		fetched[group].Fetched.Each(func(o kadm.OffsetResponse) {
			switch t := topics[o.Topic]; {
			case t == nil || t.Paused[o.Partition] != "":
			case o.Err != nil:
				failed = o.Err
			default:
				offsets[group] = append(offsets[group], o.Offset)
			}
		})
		if failed != nil && !errors.Is(failed, kerr.GroupIDNotFound) {
			err = cmp.Or(err, fmt.Errorf("group %q: %w", group, failed))
		}
		if offsets[group] != nil && !slices.Contains([]string{"", "Empty", "Dead"}, listed[group].State) {
			active = append(active, group)
		}
	}
	if err != nil {
		err = fmt.Errorf("reading the source's committed offsets: %w", err)
	}
	return offsets, active, err
}
