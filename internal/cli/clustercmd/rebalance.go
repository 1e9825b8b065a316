package clustercmd

import (
	"cmp"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func newRebalance(flags *kclient.Flags) *cobra.Command {
	var replicas int
	var dryRun bool
	c := &cobra.Command{
		Use:   "rebalance [TOPIC...]",
		Short: "Spread replicas and leaders evenly over the nodes",
		Long: `Spread the replicas and leaders of the named topics, or of all, evenly over the running nodes, and wait until they have
moved. Replicas that share a rack move to other racks first. It counts partitions, not bytes.
Buckets of tables and object topics are balanced without it; partitions of object topics
that a client has assigned to nodes are returned to that balancing, which --dry-run does not show.`,
		Example: "  tidemark cluster rebalance --dry-run\n  tidemark cluster rebalance --replicas 3",
	}
	c.Flags().IntVar(&replicas, "replicas", 0, "also give partitions with fewer replicas this `NUMBER`")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "print the moves, change nothing")
	c.RunE = inCluster(flags, func(s *session, topics []string) error {
		if usable := len(s.racks().Usable); replicas < 0 || replicas > usable {
			return cli.Usagef(c, "--replicas is %d, and %s can take replicas", replicas, render.Plural(usable, "node"))
		}
		if dryRun && s.status.Reassigning > 0 {
			return errors.New("partitions are still moving; try again when 'tidemark cluster' shows none")
		}
		if err := s.watch(s.moving); err != nil { // the replica lists of moving partitions are not final
			return err
		}
		byStorage, err := s.partitionsByStorage(topics...)
		if err != nil {
			return err
		}
		racks := s.racks()
		partitions := byStorage[topicconfig.StorageDisk]
		lists := make([][]int32, len(partitions))
		for i, p := range partitions {
			lists[i] = placement.Extend(racks, p.Replicas, replicas)
		}
		var repairs, moves kadm.AlterPartitionAssignmentsReq
		var all kadm.TopicsSet
		var rows [][]any
		for i, list := range placement.Rebalance(racks, lists) {
			p := partitions[i]
			all.Add(p.Topic, p.Partition)
			switch {
			case slices.Equal(list, p.Replicas):
				continue
			case racks.CanSpread(p.Replicas):
				repairs.Assign(p.Topic, p.Partition, list)
			default:
				moves.Assign(p.Topic, p.Partition, list)
			}
			rows = append(rows, []any{p.Topic, p.Partition, nodeList(p.Replicas...), nodeList(list...)})
		}
		if dryRun {
			t := render.NewTable(c.OutOrStdout(), "TOPIC", "PARTITION", "FROM", "TO")
			for _, row := range rows {
				t.Row(row...)
			}
			return t.Flush()
		}
		released, err := s.release(byStorage[topicconfig.StorageObject])
		if err != nil {
			return err
		}
		if err := s.reassign(repairs); err != nil { // alone, so that they share no throttle with the other moves
			return err
		}
		if err := s.reassign(moves); err != nil {
			return err
		}
		return errors.Join(s.report("%s reassigned", render.Plural(len(rows)+released, "partition")), s.elect(kadm.ElectPreferredReplica, all))
	})
	return c
}

// reassign starts moves, and waits until they have ended.
func (s *session) reassign(moves kadm.AlterPartitionAssignmentsReq) error {
	started, err := s.admin.AlterPartitionAssignments(s.Context(), moves)
	if err = cmp.Or(err, started.Error()); err != nil {
		return err
	}
	return s.watch(s.moving)
}

// release lets the controller choose the nodes of object partitions again, and returns how many had been assigned.
func (s *session) release(partitions []kadm.PartitionDetail) (released int, err error) {
	const perRequest = 1000
	for chunk := range slices.Chunk(partitions, perRequest) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		for _, p := range chunk {
			asked := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition}
			asked.UnknownTags.Set(kafkaext.ReleaseTag, nil)
			req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{
				Topic: p.Topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{asked},
			})
		}
		resp, err := req.RequestWith(s.Context(), s.client)
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return released, err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err == nil {
					released++
				} else if !errors.Is(err, kerr.NoReassignmentInProgress) {
					return released, kclient.Explain("topic", t.Topic, err)
				}
			}
		}
	}
	return released, nil
}

func (s *session) moving() string {
	if s.status.Reassigning == 0 && !s.status.Stale {
		return ""
	}
	return verdict(s.status)
}
