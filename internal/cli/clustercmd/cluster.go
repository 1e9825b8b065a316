package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

// clusterInfo is what `cluster` prints.
type clusterInfo struct {
	ID         string        `json:"id"`
	Controller int32         `json:"controller"`
	Nodes      []clusterNode `json:"nodes"`
	Topics     int           `json:"topics"` // including internal ones, as for partitions
	Partitions int           `json:"partitions"`
	Leaderless int           `json:"leaderless_partitions"`

	Health   *clusterstatus.Status `json:"health,omitempty"`
	Etcd     *clusterstatus.Quorum `json:"etcd,omitempty"` // only if it is embedded
	Degraded []degraded            `json:"degraded_partitions,omitempty"`

	Jobs        []jobapi.Job `json:"jobs_with_problems,omitempty"`
	JobProblems []string     `json:"job_problems,omitempty"`

	Config []clusterSetting `json:"config,omitempty"`
}

type clusterNode struct {
	ID      int32  `json:"id"`
	Address string `json:"address"` // given to clients
	Rack    string `json:"rack"`
	Leads   int    `json:"leads"` // partitions
}

// New returns the command `tidemark cluster`.
func New() *cobra.Command {
	var settings string
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Show the cluster, its health, its nodes and their advertised addresses",
		Example: `  tidemark cluster
  tidemark cluster --server broker1:9092 --output json
  tidemark cluster --config        the settings that were changed while the nodes ran
  tidemark cluster --config=all    all settings of the nodes, and where each comes from
  tidemark cluster alter --config log.retention.ms=86400000`,
		Args: cli.NoArguments,
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newClusterAlter(client), newDrain(client), newRebalance(client), newElect(client), newRemove(client), newWait(client))
	c.AddCommand(newTraffic(client))
	c.AddCommand(newInit(), newAdd(), newRenew(), newReplaceAuthority())
	kclient.AddShowSettingsFlag(c, &settings)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if err := kclient.CheckShowSettings(c, settings); err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		admin := kadm.NewClient(kc)
		defer admin.Close()
		source := chooseSource(c.Context(), kc)
		m, err := metadataFrom(c.Context(), source)
		if err != nil {
			return fmt.Errorf("asking about the cluster: %w", err)
		}
		info := clusterOf(m)
		status, _ := clusterstatus.Check(c.Context(), source) // other servers may not know the request
		info.addHealth(status, m)
		if status != nil {
			if info.Etcd, err = clusterstatus.FetchQuorum(c.Context(), source); err != nil {
				return fmt.Errorf("asking about etcd: %w", err)
			}
		}
		info.addJobs(c.Context(), source)
		info.dropServedObjectPartitions(&session{Command: c, admin: admin})
		if settings != "" {
			if info.Config, err = clusterSettings(c.Context(), admin, info.Nodes, settings == "all"); err != nil {
				return err
			}
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), info)
		}
		if err := info.print(c); err != nil || settings == "" {
			return err
		}
		return printClusterSettings(c, info.Config)
	}
	return c
}

func clusterOf(m kadm.Metadata) clusterInfo {
	info := clusterInfo{ID: m.Cluster, Controller: m.Controller, Nodes: []clusterNode{}, Topics: len(m.Topics)}
	leads := map[int32]int{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			info.Partitions++
			if p.Leader < 0 {
				info.Leaderless++
			}
			leads[p.Leader]++
		}
	}
	for _, b := range m.Brokers {
		n := clusterNode{ID: b.NodeID, Address: net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), Leads: leads[b.NodeID]}
		if b.Rack != nil {
			n.Rack = *b.Rack
		}
		info.Nodes = append(info.Nodes, n)
	}
	slices.SortFunc(info.Nodes, func(a, b clusterNode) int { return cmp.Compare(a.ID, b.ID) })
	return info
}

func (i clusterInfo) print(c *cobra.Command) error {
	out := c.OutOrStdout()
	fmt.Fprintf(out, "cluster %s  %s  %s\n", i.ID, render.Plural(i.Topics, "topic"), render.Plural(i.Partitions, "partition"))
	if i.Health != nil {
		return errors.Join(i.printHealth(out), printVoters(out, i.Etcd), i.printJobs(out))
	}
	if i.Leaderless > 0 {
		fmt.Fprintf(out, "%s without a leader\n", render.Plural(i.Leaderless, "partition"))
	}
	if len(i.JobProblems) > 0 {
		_, _ = fmt.Fprintln(out, render.Text(strings.Join(i.JobProblems, ", ")))
	}
	t := render.NewTable(out, "NODE", "ADDRESS", "RACK", "LEADS", "")
	for _, n := range i.Nodes {
		role := ""
		if n.ID == i.Controller {
			role = "controller"
		}
		t.Row(n.ID, n.Address, render.Dash(n.Rack), n.Leads, role)
	}
	return errors.Join(t.Flush(), i.printJobs(out))
}
