package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
)

// movedOffset is a row of `group reset-offsets`. Current is -1 without a commit.
type movedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Current   int64  `json:"current"`
	New       int64  `json:"new"`
	// ResetEffect is set for a share group, where the two offsets do not tell it.
	*shareapi.ResetEffect
}

// resetFlags are the flags of `group reset-offsets`.
type resetFlags struct {
	topics  []string
	to      string
	by      string
	execute bool
}

func newGroupReset(client *kclient.Flags) *cobra.Command {
	var f resetFlags
	c := &cobra.Command{
		Use:   "reset-offsets GROUP",
		Short: "Move the committed offsets of a group",
		Long: `Move the committed offsets of a group to a PLACE, or by a number of offsets. Without --execute nothing changes: the
command shows what it would do. A group with live members is refused, because they would overwrite the new offsets.

Offsets stay within what can be read. Without --topic, the group's committed offsets in all topics move. A partition without
one moves if you name its topic. For --by, name the partition itself, which then counts from its start.

A share group moves from its first unfinished record, and gets all later records again, even those that it has finished.

` + kclient.PlaceHelp,
		Example: `  tidemark group reset-offsets billing --to start
  tidemark group reset-offsets billing --to -1h --topic orders --execute
  tidemark group reset-offsets billing --to 4711 --topic orders:0,3 --execute
  tidemark group reset-offsets billing --by -100 --execute`,
		Args:              cli.Exactly("GROUP"),
		ValidArgsFunction: kclient.OnlyFirst(client.CompleteGroups),
	}
	addTopicsFlag(c, client, &f.topics)
	c.Flags().StringVar(&f.to, "to", "", "move to this `PLACE`")
	c.Flags().StringVar(&f.by, "by", "", "move forward, or backward if negative, by `N` offsets")
	c.Flags().BoolVar(&f.execute, "execute", false, cli.ExecuteHelp)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		move, err := f.move(c, time.Now())
		if err != nil {
			return err
		}
		topics, err := parseTopics(c, f.topics)
		if err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		rows, err := resetOffsets(c.Context(), kc, args[0], topics, move, f.execute)
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		if err := printMoves(c, rows); err != nil {
			return err
		}
		return cli.DryRunNote(c, f.execute, "moved")
	}
	return c
}

func printMoves(c *cobra.Command, rows []movedOffset) error {
	header := []string{"TOPIC", "PARTITION", "CURRENT", "NEW", "MOVES"}
	if slices.ContainsFunc(rows, func(r movedOffset) bool { return r.ResetEffect != nil }) {
		header = append(header, "SKIPS", "REPEATS")
	}
	t := render.NewTable(c.OutOrStdout(), header...)
	for _, r := range rows {
		cells := []any{r.Topic, r.Partition, render.OffsetText(r.Current), r.New, r.moves()}
		if r.ResetEffect != nil {
			cells = append(cells, r.Skips, r.Repeats)
		}
		t.Row(cells...)
	}
	return t.Flush()
}

// moves formats by how much an offset changes.
func (m movedOffset) moves() string {
	if m.Current < 0 {
		return "-"
	}
	return fmt.Sprintf("%+d", m.New-m.Current)
}

// offsetMove is where offsets go: to a place, or by a number from where they are.
type offsetMove struct {
	to            kclient.Place
	by            int64
	relative      bool
	committedOnly bool // leaves out partitions without a committed offset
	warn          func(format string, args ...any)
}

func (f *resetFlags) move(c *cobra.Command, now time.Time) (offsetMove, error) {
	warn := func(format string, args ...any) { cli.Warnf(c, format, args...) }
	switch {
	case (f.to == "") == (f.by == ""):
		return offsetMove{}, cli.Usagef(c, "%s needs either --to or --by", c.CommandPath())
	case f.to != "":
		to, err := kclient.ParsePlace(c, "to", f.to, now)
		return offsetMove{to: to, warn: warn}, err
	}
	by, err := strconv.ParseInt(f.by, 10, 64)
	if err != nil {
		return offsetMove{}, cli.Usagef(c, "--by is a number such as +10 or -10, not %q", f.by)
	}
	return offsetMove{by: by, relative: true, warn: warn}, nil
}

// addTopicsFlag adds the flag that names topics and partitions of a group, for [parseTopics] to read.
func addTopicsFlag(c *cobra.Command, client *kclient.Flags, words *[]string) {
	c.Flags().StringArrayVarP(words, "topic", "t", nil, "only this `TOPIC`, or TOPIC:PARTITION,... for some of its partitions; may be repeated")
	_ = c.RegisterFlagCompletionFunc("topic", client.CompleteTopics) // it fails only for a flag that does not exist
}

// parseTopics parses TOPIC and TOPIC:PARTITION,... A topic without partitions stands for all of them.
func parseTopics(c *cobra.Command, words []string) (map[string][]int32, error) {
	topics := map[string][]int32{}
	var whole []string
	for _, word := range splitTopics(words) {
		name, numbers, some := strings.Cut(word, ":")
		if name == "" {
			return nil, cli.Usagef(c, "--topic wants TOPIC or TOPIC:PARTITION,..., got %q", word)
		}
		if !some {
			whole = append(whole, name)
			continue
		}
		for number := range strings.SplitSeq(numbers, ",") {
			n, err := strconv.ParseInt(number, 10, 32)
			if err != nil || n < 0 {
				return nil, cli.Usagef(c, "--topic wants TOPIC or TOPIC:PARTITION,..., got %q", word)
			}
			topics[name] = append(topics[name], int32(n))
		}
	}
	for _, name := range whole {
		topics[name] = nil
	}
	return topics, nil
}

// splitTopics returns a word for each topic in lists such as "a:0, 1, b". A list that it cannot split stays whole.
func splitTopics(lists []string) (words []string) {
	for _, list := range lists {
		items, _ := cmdline.Words.Split(list)
		if len(items) == 0 {
			items = []string{list}
		}
		for i, item := range items {
			_, err := strconv.Atoi(item)
			if last := len(words) - 1; err == nil && i > 0 && strings.Contains(words[last], ":") {
				words[last] += "," + item
			} else {
				words = append(words, item)
			}
		}
	}
	return words
}

// resetOffsets finds the new offsets of a group and, with execute, commits them.
func resetOffsets(
	ctx context.Context, kc *kgo.Client, group string, topics map[string][]int32, move offsetMove, execute bool,
) ([]movedOffset, error) {
	admin := kadm.NewClient(kc)
	described, err := describeGroups(ctx, admin, []string{group})
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	for _, g := range described {
		if err := refuseLive("move offsets", g); err != nil {
			return nil, err
		}
	}
	current := committedOffsets
	var progress shareapi.GroupProgress // nil unless it is a share group
	if len(described) > 0 && described[0].ProtocolType == "share" {
		current = firstUnfinished
		if progress, err = shareapi.FetchProgress(ctx, kc, group); err != nil {
			return nil, kclient.Explain("group", group, err)
		}
	}
	committed, err := current(ctx, admin, group)
	if err != nil {
		return nil, err
	}
	if len(topics) == 0 {
		move.committedOnly = true // as Kafka's --all-topics
		for topic := range committed {
			topics[topic] = nil
		}
	}
	if len(topics) == 0 {
		return nil, fmt.Errorf("group %q has committed nothing; name what to move with --topic", group)
	}
	rows := []movedOffset{}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		moved, err := moveInTopic(ctx, kc, topic, topics[topic], committed[topic], progress, move)
		if err != nil {
			return nil, err
		}
		rows = append(rows, moved...)
	}
	if progress != nil && slices.ContainsFunc(rows, func(r movedOffset) bool { return r.ResetEffect == nil }) {
		move.warn("the group gets all records from the new offsets on, even finished ones; this server does not tell how many those are")
	}
	if !execute {
		return rows, nil
	}
	return rows, commitMoves(ctx, admin, group, rows)
}

// firstUnfinished returns the start offsets of a share group. What OffsetFetch reports of one may lie past unfinished records.
func firstUnfinished(ctx context.Context, admin *kadm.Client, group string) (map[string]map[int32]int64, error) {
	described, err := admin.DescribeShareGroupOffsets(ctx, group)
	err = cmp.Or(err, described[group].Err)
	starts := map[string]map[int32]int64{}
	for topic, partitions := range described[group].Offsets {
		starts[topic] = map[int32]int64{}
		for p, o := range partitions {
			starts[topic][p], err = o.StartOffset, cmp.Or(err, o.Err)
		}
	}
	return starts, kclient.Explain("group", group, err)
}

// moveInTopic finds the new offsets in one topic. Moving by a number leaves out partitions without a committed offset, unless
// they are named. It warns of those that it leaves out although they have records.
func moveInTopic(
	ctx context.Context, kc *kgo.Client, topic string, partitions []int32, committed map[int32]int64, progress shareapi.GroupProgress, move offsetMove,
) ([]movedOffset, error) {
	about, err := kclient.TopicDetail(ctx, kadm.NewClient(kc), topic)
	if err != nil {
		return nil, err
	}
	areNamed := len(partitions) > 0
	partitions, err = kclient.Chosen(about, partitions)
	if err != nil {
		return nil, err
	}
	readable, err := kclient.Extents(ctx, kc, topic, partitions, false)
	if err != nil {
		return nil, err
	}
	var targets map[int32]int64
	if !move.relative {
		if err := kclient.CheckOffset(topic, move.to, readable); err != nil {
			move.warn("%v; the end is used instead", err)
		}
		if targets, err = move.to.Resolve(ctx, kc, topic, readable); err != nil {
			return nil, err
		}
	}
	var rows []movedOffset
	var leftOut []string
	for _, p := range slices.Sorted(maps.Keys(readable)) {
		current, has := committed[p]
		if !has {
			current = -1
		}
		e, target := readable[p], targets[p]
		switch {
		case current < 0 && (move.committedOnly || (move.relative && !areNamed)):
			if e.End > e.Start {
				leftOut = append(leftOut, strconv.Itoa(int(p)))
			}
			continue
		case !move.relative:
		case current >= 0:
			target = current + min(move.by, math.MaxInt64-current)
		default:
			target = e.Start + min(move.by, e.End)
		}
		row := movedOffset{Topic: topic, Partition: p, Current: current, New: min(max(target, e.Start), e.End)}
		if progress != nil {
			row.ResetEffect = progress.EffectOfReset(topic, p, current, row.New, e.Start)
		}
		rows = append(rows, row)
	}
	if len(leftOut) > 0 {
		move.warn("partitions without a committed offset do not move; to move them, use --topic %s:%s", topic, strings.Join(leftOut, ","))
	}
	return rows, nil
}

// commitMoves commits new offsets. A group that has got members meanwhile refuses them.
func commitMoves(ctx context.Context, admin *kadm.Client, group string, rows []movedOffset) error {
	offsets := kadm.Offsets{}
	for _, r := range rows {
		offsets.AddOffset(r.Topic, r.Partition, r.New, -1)
	}
	answers, err := admin.CommitOffsets(ctx, group, offsets)
	if err != nil {
		return fmt.Errorf("group %q: %w", group, err)
	}
	var failures []error
	answers.Each(func(r kadm.OffsetResponse) {
		switch {
		case r.Err == nil:
		case errors.Is(r.Err, kerr.UnknownMemberID), errors.Is(r.Err, kerr.NonEmptyGroup), errors.Is(r.Err, kerr.RebalanceInProgress):
			failures = append(failures, fmt.Errorf("%s partition %d: a member joined the group meanwhile: %w", r.Topic, r.Partition, r.Err))
		default:
			failures = append(failures, fmt.Errorf("%s partition %d: %w", r.Topic, r.Partition, r.Err))
		}
	})
	return errors.Join(failures...)
}
