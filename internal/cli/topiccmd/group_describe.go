package topiccmd

import (
	"cmp"
	"context"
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
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/shareapi"
)

// describedGroup is what `group describe` prints of one group.
type describedGroup struct {
	Name        string   `json:"name"`
	State       string   `json:"state"`
	Protocol    string   `json:"protocol"`
	Assignor    string   `json:"assignor"`
	Coordinator int32    `json:"coordinator"`
	Members     []member `json:"members"`
	Lag         groupLag `json:"lag"`

	SlowConsumers []producerapi.SlowConsumer `json:"slow_consumers,omitempty"`
	Failures      []shareapi.Failures        `json:"failures,omitempty"`
}

func newGroupDescribe(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:               "describe GROUP...",
		Short:             "Show the state, members, offsets and lag of groups",
		Example:           "  tidemark group describe billing",
		Args:              cli.AtLeastOne("GROUP"),
		ValidArgsFunction: client.CompleteGroups,
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		groups, err := describeGroups(c.Context(), kadm.NewClient(kc), names)
		if err != nil {
			return err
		}
		rows := []describedGroup{}
		for _, g := range groups {
			members, err := assignedMembers(c.Context(), kadm.NewClient(kc), g)
			if err != nil {
				return err
			}
			lag, err := lagOf(c.Context(), kc, g, members)
			if err != nil {
				return err
			}
			if isNoGroup(g, lag) {
				return kclient.Explain("group", g.Group, kerr.GroupIDNotFound)
			}
			var failures []shareapi.Failures
			if g.ProtocolType == "share" {
				if failures, err = shareapi.FetchFailures(c.Context(), kc, g.Group); err != nil {
					return kclient.Explain("group", g.Group, err)
				}
			}
			rows = append(rows, describedGroup{
				Name: g.Group, State: g.State, Protocol: g.ProtocolType, Assignor: g.Protocol,
				Coordinator: g.Coordinator.NodeID, Members: members, Lag: lag, SlowConsumers: slowConsumers(c.Context(), kc, g),
				Failures: failures,
			})
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		for i, g := range rows {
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

func slowConsumers(ctx context.Context, kc *kgo.Client, g kadm.DescribedGroup) []producerapi.SlowConsumer {
	ctx, cancel := context.WithTimeout(ctx, slowProducersTimeout)
	defer cancel()
	slow, _ := producerapi.FetchConsumers(ctx, kc.Broker(int(g.Coordinator.NodeID)), g.Group) // it has just described the group
	return slow
}

// assignedMembers returns a group's members with their partitions, which DescribeGroups does not carry for a share group.
func assignedMembers(ctx context.Context, admin *kadm.Client, g kadm.DescribedGroup) ([]member, error) {
	if g.ProtocolType != "share" {
		return membersOf(g), nil
	}
	group := g.Group
	described, err := admin.DescribeShareGroups(ctx, group)
	members := []member{}
	for _, m := range described[group].Members {
		row := member{ID: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Partitions: map[string][]int32{}}
		for _, t := range m.Assignment.Sorted() {
			row.Partitions[t.Topic] = t.Partitions
		}
		members = append(members, row)
	}
	return members, kclient.Explain("group", group, cmp.Or(err, described[group].Err))
}

func (g describedGroup) print(c *cobra.Command) error {
	out := c.OutOrStdout()
	fmt.Fprintf(out, "coordinator %d  protocol %s  assignor %s\n", g.Coordinator, render.Dash(g.Protocol), render.Dash(g.Assignor))
	for _, slow := range g.SlowConsumers {
		cli.Warnf(c, "group %s: %s", g.Name, slow)
	}
	if err := g.Lag.print(c); err != nil {
		return err
	}
	if err := g.printFailures(c); err != nil || len(g.Members) == 0 {
		return err
	}
	t := render.NewTable(out, "MEMBER", "CLIENT", "HOST", "PARTITIONS")
	for _, m := range g.Members {
		name := m.ID
		if m.Instance != nil {
			name = *m.Instance + " (" + m.ID + ")"
		}
		t.Row(name, m.Client, m.Host, m.partitions())
	}
	return t.Flush()
}

func (g describedGroup) printFailures(c *cobra.Command) error {
	if len(g.Failures) == 0 {
		return nil
	}
	t := render.NewTable(c.OutOrStdout(), "TOPIC", "PARTITION", "AWAITING-DEAD-LETTER", "GIVEN-UP", "LATEST-OFFSETS")
	for _, f := range g.Failures {
		t.Row(f.Topic, f.Partition, f.Waiting, f.GivenUp, render.Dash(f.LatestText()))
	}
	return t.Flush()
}

// partitions formats what a member reads: orders 0,1,2  audit 0.
func (m member) partitions() string {
	var words []string
	for _, topic := range slices.Sorted(maps.Keys(m.Partitions)) {
		numbers := strings.ReplaceAll(strings.Trim(fmt.Sprint(m.Partitions[topic]), "[]"), " ", ",")
		words = append(words, topic+" "+numbers)
	}
	return render.Dash(strings.Join(words, "  "))
}
