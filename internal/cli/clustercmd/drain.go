package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

func newDrain(flags *kclient.Flags) *cobra.Command {
	var undo bool
	c := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move leaders, replicas, buckets and jobs off a node",
		Long: `Move leaders, replicas, buckets and jobs off a node, and wait until that is done. A replica stays if every other node has one
of the same partition already, and a job if no other node can run it. The node gets nothing new until the drain is undone, even after a restart. A plain restart needs no drain.
A voter of the embedded etcd is refused if the quorum would be lost when it stops.`,
		Example: "  tidemark cluster drain 3\n  tidemark cluster drain 3 --undo",
		Args:    cli.Exactly("NODE"),
	}
	c.Flags().BoolVar(&undo, "undo", false, "let the node hold partitions, buckets and jobs again")
	c.RunE = inCluster(flags, func(s *session, args []string) error {
		n, err := s.node(args[0])
		if err != nil {
			return err
		}
		if !undo {
			return s.drain(n)
		}
		if err := s.setDrained(n.ID, kadm.SubtractConfig); err != nil {
			return err
		}
		return s.report("node %d is no longer drained; 'tidemark cluster rebalance' moves replicas to it", n.ID)
	})
	return c
}

func (s *session) setDrained(node int32, op kadm.IncrementalOp) error {
	a := kclient.Alteration{Admin: s.admin}
	return a.NodeSettings(s.Context(), []kadm.AlterConfig{{Op: op, Name: "tidemark.drained.nodes", Value: new(nodeList(node))}}, "all nodes", nil)
}

func (s *session) drain(n clusterstatus.Node) error {
	others := slices.DeleteFunc(s.racks().Usable, func(id int32) bool { return id == n.ID })
	if len(others) == 0 {
		return fmt.Errorf("no other node can take over from node %d", n.ID)
	}
	if err := s.checkQuorumWithout(n.ID); err != nil {
		return err
	}
	partitions, err := s.diskPartitions()
	if err != nil {
		return err
	}
	staying := 0
	for _, p := range partitions {
		canMove := slices.ContainsFunc(others, func(id int32) bool { return !slices.Contains(p.Replicas, id) })
		if !canMove && slices.Contains(p.Replicas, n.ID) {
			staying++
		}
	}
	if err := s.setDrained(n.ID, kadm.AppendConfig); err != nil {
		return err
	}
	id := nodeList(n.ID)
	if err := s.watch(func() string {
		n, _ = s.node(id)
		if n.Leaders+n.Buckets+s.status.Reassigning == 0 && n.Replicas <= staying {
			return ""
		}
		return fmt.Sprintf("node %s has %s, %s and %s left; %s", id, render.Plural(n.Leaders, "leader"),
			render.Plural(n.Replicas, "replica"), render.Plural(n.Buckets, "bucket"), verdict(s.status))
	}); err != nil {
		return err
	}
	var load jobapi.Load
	if err := s.watch(func() string {
		n, _ = s.node(id)
		if !n.Active() {
			load = jobapi.Load{}
			return ""
		}
		if load, err = loadOf(s.Context(), s.client.Broker(int(n.ID))); err != nil {
			return fmt.Sprintf("node %s cannot be asked about its jobs: %v", id, err)
		}
		if load.Leaving > 0 {
			return fmt.Sprintf("node %s is stopping %s", id, render.Plural(load.Leaving, "job"))
		}
		return ""
	}); err != nil {
		return err
	}
	return s.report("node %s %s", id, remainder(n.Replicas, load.Owned))
}

// loadOf asks a node for its jobs.
func loadOf(ctx context.Context, server kmsg.Requestor) (jobapi.Load, error) {
	ctx, cancel := context.WithTimeout(ctx, jobsTimeout)
	defer cancel()
	resp, err := jobapi.Call(ctx, server, jobapi.Request{Load: true})
	if err != nil {
		return jobapi.Load{}, err
	}
	if resp.Load == nil {
		return jobapi.Load{}, jobapi.ErrUnsupported
	}
	return *resp.Load, nil
}

// remainder says what a drained node still has.
func remainder(replicas, jobs int) string {
	var kept []string
	if replicas > 0 {
		kept = append(kept, render.Plural(replicas, "replica")+" until another node joins")
	}
	if jobs > 0 {
		kept = append(kept, render.Plural(jobs, "job")+" until it stops or another node can take over; views need SQL workers, and no job moves while a node runs 0.6.0")
	}
	if len(kept) == 0 {
		return "is empty"
	}
	return "leads nothing; it keeps " + strings.Join(kept, ", and ")
}

func newRemove(flags *kclient.Flags) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NODE",
		Short: "Forget a node that has stopped permanently",
		Long: `Forget a node that has stopped permanently. Its replicas are rebuilt on other nodes from the remaining copies. A voter of the
embedded etcd loses its vote, and is refused if the quorum would be lost.`,
		Example: "  tidemark cluster remove 3",
		Args:    cli.Exactly("NODE"),
		RunE: inCluster(flags, func(s *session, args []string) error {
			n, err := s.nodeOrVoter(args[0])
			if err != nil {
				return err
			}
			resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: n.ID}).RequestWith(s.Context(), s.client)
			if err != nil {
				return err
			}
			if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
				return kclient.ExplainWith("node", args[0], err, *cmp.Or(resp.ErrorMessage, new("")))
			}
			if n.Drained {
				if err := s.setDrained(n.ID, kadm.SubtractConfig); err != nil {
					return err
				}
			}
			return s.report("node %d is removed", n.ID)
		}),
	}
}
