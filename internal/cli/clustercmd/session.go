package clustercmd

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// session is a command's connection to a cluster.
type session struct {
	*cobra.Command
	client *kgo.Client
	admin  *kadm.Client
	status *clusterstatus.Status
}

// inCluster wraps a command that needs a cluster.
func inCluster(flags *kclient.Flags, run func(s *session, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := flags.Connect(c.Context())
		if err != nil {
			return err
		}
		defer client.Close()
		s := &session{Command: c, client: client, admin: kadm.NewClient(client)}
		if err := s.refresh(); err != nil {
			return err
		}
		return run(s, args)
	}
}

var errNoCluster = errors.New("the server is not part of a Tidemark cluster (it has neither etcd-voters nor meta-url), or you may not describe the cluster")

func (s *session) refresh() (err error) {
	if s.status, err = clusterstatus.Current(s.Context(), s.client); err == nil && s.status == nil {
		return errNoCluster
	}
	return err
}

// node finds a registered node by the id that the user typed.
func (s *session) node(id string) (clusterstatus.Node, error) {
	for _, n := range s.status.Nodes {
		if strconv.Itoa(int(n.ID)) == id {
			return n, nil
		}
	}
	return clusterstatus.Node{}, fmt.Errorf("the cluster has no node %q; 'tidemark cluster' lists the nodes", id)
}

// watch prints progress whenever it changes, until it is empty.
func (s *session) watch(progress func() string) error {
	for last := ""; ; {
		if err := s.refresh(); err != nil {
			return err
		}
		text := progress()
		if text == "" {
			return nil
		}
		if text != last {
			s.PrintErrln(text)
		}
		last = text
		select {
		case <-time.After(300 * time.Millisecond):
		case <-s.Context().Done():
			return fmt.Errorf("stopped waiting; the cluster continues: %w", s.Context().Err())
		}
	}
}

func (s *session) report(format string, args ...any) error {
	_, err := fmt.Fprintf(s.OutOrStdout(), format+"\n", args...)
	return err
}

// diskPartitions returns the partitions that have replicas on disks, of the given topics or of all.
func (s *session) diskPartitions(topics ...string) ([]kadm.PartitionDetail, error) {
	byStorage, err := s.partitionsByStorage(topics...)
	return byStorage[topicconfig.StorageDisk], err
}

func (s *session) partitionsByStorage(topics ...string) (map[topicconfig.Storage][]kadm.PartitionDetail, error) {
	m, err := s.admin.Metadata(s.Context(), topics...)
	if err != nil {
		return nil, err
	}
	for _, t := range m.Topics {
		if t.Err != nil {
			return nil, kclient.Explain("topic", t.Topic, t.Err)
		}
	}
	configs, err := s.admin.DescribeTopicConfigs(s.Context(), m.Topics.Names()...)
	if err != nil {
		return nil, err
	}
	partitions := map[topicconfig.Storage][]kadm.PartitionDetail{}
	for _, t := range configs {
		storage := topicconfig.StorageDisk
		if i := slices.IndexFunc(t.Configs, func(c kadm.Config) bool { return c.Key == topicconfig.StorageName }); i >= 0 {
			storage = topicconfig.Storage(t.Configs[i].MaybeValue())
		}
		partitions[storage] = append(partitions[storage], m.Topics[t.Name].Partitions.Sorted()...)
	}
	return partitions, nil
}

func (s *session) racks() placement.Racks {
	racks := placement.Racks{Of: map[int32]string{}}
	for _, n := range s.status.Nodes {
		racks.Of[n.ID] = n.Rack
		if n.Active() && !n.Drained {
			racks.Usable = append(racks.Usable, n.ID)
		}
	}
	slices.Sort(racks.Usable)
	return racks
}
