package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
)

// groupLag is how far a group is behind.
type groupLag struct {
	Group      string         `json:"group"`
	State      string         `json:"state"`
	Members    int            `json:"members"`
	Total      int64          `json:"lag"`
	Largest    int64          `json:"largest_lag"` // of one partition
	Partitions []partitionLag `json:"partitions"`
}

// partitionLag is how far a group is behind in one partition: the offsets from its commit to the end, and 0 if no record
// is among them. Without a commit, Committed is -1 and Lag is the whole readable range.
type partitionLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
	Start     int64  `json:"start_offset"`
	End       int64  `json:"end_offset"`
	Lag       int64  `json:"lag"`
	Member    string `json:"member"` // reading it, or ""
	Host      string `json:"host"`
	// Readers is set in place of those two if several members of a share group read the partition.
	Readers int `json:"readers,omitempty"`
}

// lagOf measures how far a group is behind in all topics in which it has committed, and in what is assigned to its members.
func lagOf(ctx context.Context, kc *kgo.Client, g kadm.DescribedGroup, members []member) (groupLag, error) {
	admin := kadm.NewClient(kc)
	out := groupLag{Group: g.Group, State: g.State, Members: len(g.Members), Partitions: []partitionLag{}}
	committed, err := committedOffsets(ctx, admin, g.Group)
	if err != nil {
		return out, err
	}
	readers := map[string]map[int32][]member{}
	for topic := range committed {
		readers[topic] = map[int32][]member{}
	}
	for _, m := range members {
		for topic, partitions := range m.Partitions {
			if readers[topic] == nil {
				readers[topic] = map[int32][]member{}
			}
			for _, partition := range partitions {
				readers[topic][partition] = append(readers[topic][partition], m)
			}
		}
	}
	shared, err := shareOffsets(ctx, admin, g)
	if err != nil {
		return out, err
	}
	for _, topic := range slices.Sorted(maps.Keys(readers)) {
		isRead := func(partition int32) bool { return len(committed[topic])+len(readers[topic][partition]) > 0 }
		rows, err := topicLag(ctx, kc, topic, isRead, committed[topic])
		if err != nil {
			return out, err
		}
		for _, row := range rows {
			if all := readers[topic][row.Partition]; len(all) == 1 {
				row.Member, row.Host = all[0].Client, all[0].Host
			} else {
				row.Readers = len(all)
			}
			if o, ok := shared[topic][row.Partition]; ok && o.Err == nil && o.Lag >= 0 {
				row.Lag, row.End = o.Lag, max(row.End, row.Committed+o.Lag) // includes records that are not due
			}
			out.Total += row.Lag
			out.Largest = max(out.Largest, row.Lag)
			out.Partitions = append(out.Partitions, row)
		}
	}
	return out, nil
}

// shareOffsets returns the server's count of a share group's unfinished records, which need not be the last ones of their
// partition. It returns nothing for another kind of group.
func shareOffsets(ctx context.Context, admin *kadm.Client, g kadm.DescribedGroup) (kadm.ShareOffsets, error) {
	if g.ProtocolType != "share" {
		return nil, nil
	}
	described, err := admin.DescribeShareGroupOffsets(ctx, g.Group)
	return described[g.Group].Offsets, kclient.Explain("group", g.Group, cmp.Or(err, described[g.Group].Err))
}

// topicLag measures a group's lag in partitions of one topic. Deleted topics and partitions are left out.
func topicLag(
	ctx context.Context, kc *kgo.Client, topic string, isRead func(partition int32) bool, committed map[int32]int64,
) ([]partitionLag, error) {
	about, err := kclient.TopicDetail(ctx, kadm.NewClient(kc), topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	partitions := slices.DeleteFunc(slices.Sorted(maps.Keys(about.Partitions)), func(p int32) bool { return !isRead(p) })
	readable, err := kclient.Extents(ctx, kc, topic, partitions, false)
	if err != nil {
		return nil, err
	}
	var positions []*lag.Position
	for _, p := range partitions {
		position := &lag.Position{Partition: lag.Partition{Topic: topic, Index: p}, Committed: -1, Start: readable[p].Start, End: readable[p].End}
		if at, ok := committed[p]; ok {
			position.Committed = at
		}
		positions = append(positions, position)
	}
	lag.Measure(ctx, positions, lag.ClientReader(kc, kadm.TopicDetails{topic: about}))
	var rows []partitionLag
	for _, p := range positions {
		rows = append(rows, partitionLag{Topic: topic, Partition: p.Index, Committed: p.Committed, Start: p.Start, End: p.End, Lag: p.Lag})
	}
	return rows, nil
}

// committedOffsets returns the offsets that a group has committed, by topic and partition: none for a group that does not
// exist.
func committedOffsets(ctx context.Context, admin *kadm.Client, group string) (map[string]map[int32]int64, error) {
	answers, err := admin.FetchOffsets(ctx, group)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, kclient.Explain("group", group, err)
	}
	out := map[string]map[int32]int64{}
	for topic, partitions := range answers {
		for p, r := range partitions {
			if r.Err != nil {
				return nil, fmt.Errorf("group %q: offset of %s partition %d: %w", group, topic, p, r.Err)
			}
			if r.At < 0 {
				continue
			}
			if out[topic] == nil {
				out[topic] = map[int32]int64{}
			}
			out[topic][p] = r.At
		}
	}
	return out, nil
}

func newGroupLag(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "lag [GROUP...]",
		Short: "Show how far groups are behind",
		Long: `Show how far groups are behind: one line for each group, or one line for each partition of the groups that are named.
Lag is the number of retained offsets from the committed one to the end, and 0 if no record is among them. In a partition
without a committed offset, all records count.`,
		Example: `  tidemark group lag
  tidemark group lag billing --output json`,
		ValidArgsFunction: client.CompleteGroups,
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		summary := len(names) == 0
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		admin := kadm.NewClient(kc)
		if summary {
			listed, err := admin.ListGroups(c.Context())
			if err != nil {
				return fmt.Errorf("asking for groups: %w", err)
			}
			names = listed.Groups()
		}
		lags, err := lagsOf(c.Context(), kc, names)
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), lags)
		}
		if summary {
			return printLagSummary(c, lags)
		}
		for i, g := range lags {
			if i > 0 {
				fmt.Fprintln(c.OutOrStdout())
			}
			if err := g.print(c); err != nil {
				return err
			}
		}
		return nil
	}
	return c
}

func lagsOf(ctx context.Context, kc *kgo.Client, names []string) ([]groupLag, error) {
	lags := []groupLag{}
	if len(names) == 0 {
		return lags, nil
	}
	groups, err := describeGroups(ctx, kadm.NewClient(kc), names)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		members, err := assignedMembers(ctx, kadm.NewClient(kc), g)
		if err != nil {
			return nil, err
		}
		lag, err := lagOf(ctx, kc, g, members)
		if err != nil {
			return nil, err
		}
		if isNoGroup(g, lag) {
			return nil, kclient.Explain("group", g.Group, kerr.GroupIDNotFound)
		}
		lags = append(lags, lag)
	}
	return lags, nil
}

// isNoGroup reports whether a description is that of a name without a group.
func isNoGroup(g kadm.DescribedGroup, lag groupLag) bool {
	return g.State == "Dead" && len(g.Members) == 0 && len(lag.Partitions) == 0
}

func printLagSummary(c *cobra.Command, lags []groupLag) error {
	if len(lags) == 0 {
		_, err := fmt.Fprintln(c.ErrOrStderr(), "no groups")
		return err
	}
	slices.SortFunc(lags, func(a, b groupLag) int {
		return cmp.Or(-cmp.Compare(a.Total, b.Total), strings.Compare(a.Group, b.Group))
	})
	t := render.NewTable(c.OutOrStdout(), "GROUP", "STATE", "MEMBERS", "LAG", "LARGEST")
	for _, g := range lags {
		t.Row(g.Group, g.State, g.Members, g.Total, g.Largest)
	}
	return t.Flush()
}

func (g groupLag) print(c *cobra.Command) error {
	fmt.Fprintf(c.OutOrStdout(), "%s  %s  %s  lag %s\n", render.Text(g.Group), g.State, render.Plural(g.Members, "member"), render.Count(g.Total))
	if len(g.Partitions) == 0 {
		return nil
	}
	t := render.NewTable(c.OutOrStdout(), "TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "MEMBER", "HOST")
	for _, p := range g.Partitions {
		reader := render.Dash(p.Member)
		if p.Readers > 0 {
			reader = render.Plural(p.Readers, "member")
		}
		t.Row(p.Topic, p.Partition, render.OffsetText(p.Committed), p.Start, p.End, p.Lag, reader, render.Dash(p.Host))
	}
	return t.Flush()
}
