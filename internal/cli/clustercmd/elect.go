package clustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

func newElect(flags *kclient.Flags) *cobra.Command {
	var unclean bool
	c := &cobra.Command{
		Use:   "elect [TOPIC...]",
		Short: "Elect the preferred leaders, or bring offline partitions back",
		Long: `Make the first replica of each partition its leader. With --unclean, give each offline partition to the running replica with
the longest log instead: records that only other replicas have are permanently lost.`,
		Example: "  tidemark cluster elect\n  tidemark cluster elect --unclean orders",
	}
	c.Flags().BoolVar(&unclean, "unclean", false, "elect replicas that are out of sync, which may lose acknowledged records")
	c.RunE = inCluster(flags, func(s *session, topics []string) error {
		partitions, err := s.diskPartitions(topics...)
		if err != nil {
			return err
		}
		var set kadm.TopicsSet
		for _, p := range partitions {
			set.Add(p.Topic, p.Partition)
		}
		if unclean {
			return s.elect(kadm.ElectLiveReplica, set)
		}
		return s.elect(kadm.ElectPreferredReplica, set)
	})
	return c
}

func (s *session) elect(how kadm.ElectLeadersHow, set kadm.TopicsSet) (err error) {
	var results kadm.ElectLeadersResults
	if len(set) > 0 { // an empty set would mean every partition
		if results, err = s.admin.ElectLeaders(s.Context(), how, set); err != nil {
			return err
		}
	}
	elected := 0
	var failed []string
	for _, partitions := range results {
		for _, r := range partitions {
			if r.Err == nil {
				elected++
			} else if !errors.Is(r.Err, kerr.ElectionNotNeeded) {
				failed = append(failed, fmt.Sprintf("%s-%d: %s", r.Topic, r.Partition, cmp.Or(r.ErrMessage, r.Err.Error())))
			}
		}
	}
	if err := s.report("%s elected", render.Plural(elected, "leader")); err != nil || failed == nil {
		return err
	}
	return fmt.Errorf("%s failed, the first for %s", render.Plural(len(failed), "election"), slices.Min(failed))
}
