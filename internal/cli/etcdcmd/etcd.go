// Package etcdcmd is the command `tidemark etcd`, and the start of the embedded etcd for `tidemark serve`.
package etcdcmd

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/cluster/etcdmember"
)

// New returns the command `tidemark etcd`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:     "etcd",
		Short:   "Run the embedded etcd without the node, or recover its quorum",
		Example: "  tidemark etcd run --config tidemark.yaml\n  tidemark etcd force-quorum --config tidemark.yaml",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newRun(), newForceQuorum())
	return c
}

// Host calls work with the embedded etcd of a node's settings. See [etcdmember.Host].
func Host(ctx context.Context, s config.Server, log *slog.Logger, work func(context.Context, cluster.Voters) error) error {
	o, err := memberOptions(s, log)
	if err != nil {
		return err
	}
	return etcdmember.Host(ctx, o, func(ctx context.Context, e *etcdmember.Etcd) error { return work(ctx, e) })
}

func memberOptions(s config.Server, log *slog.Logger) (etcdmember.Options, error) {
	client, err := serverconf.Quorum(s)
	return etcdmember.Options{
		Node: s.NodeID, Quorum: client, Dir: serverconf.EtcdDir(s), ListenHost: s.ListenHost, ElectionTimeout: s.EtcdElectionTimeout,
		CACert: s.MetaStore.CACert, Cert: s.MetaStore.Cert, Key: s.MetaStore.Key, Log: log,
	}, err
}

// onVoter adds the flags that find a voter's settings, and returns the RunE of a command that needs them.
func onVoter(c *cobra.Command, run func(etcdmember.Options) error) func(*cobra.Command, []string) error {
	settings := serverconf.AddSettingFlags(c, "data-dir", "node.id")
	return func(c *cobra.Command, _ []string) error {
		loaded, err := settings.Load(c)
		if err != nil {
			return err
		}
		s := loaded.Server
		if !serverconf.IsVoter(s) {
			return cli.Usagef(c, "node %d is not in etcd-voters; name the settings of a voter with --config", s.NodeID)
		}
		log, _, err := serverconf.NewLogger(c.ErrOrStderr(), s)
		if err != nil {
			return err
		}
		o, err := memberOptions(s, log)
		if err != nil {
			return err
		}
		return run(o)
	}
}

func newRun() *cobra.Command {
	c := &cobra.Command{
		Use:   "run",
		Short: "Run a voter's member of etcd, and nothing else",
		Long: `Run a stopped voter's member of the embedded etcd until SIGTERM or Ctrl-C. Do that on every voter for the commands that need
etcd while the nodes are stopped: 'tidemark restore', 'tidemark recover' and a last 'tidemark backup'.`,
		Example: "  tidemark etcd run --config prod/a.example/tidemark.yaml",
		Args:    cli.NoArguments,
	}
	c.RunE = onVoter(c, func(o etcdmember.Options) error {
		return etcdmember.Run(c.Context(), o, func(ctx context.Context) error {
			if _, err := fmt.Fprintln(c.OutOrStdout(), "ready"); err != nil {
				return err
			}
			<-ctx.Done()
			return nil
		})
	})
	return c
}

func newForceQuorum() *cobra.Command {
	c := &cobra.Command{
		Use:   "force-quorum",
		Short: "Make a surviving voter the only one, after a majority is permanently lost",
		Long: `Make a stopped voter the only member of the embedded etcd, with the data that it has. Changes of the metadata that had not
reached it are lost. Stop every node first. Of several survivors, choose the one for which this command shows the highest index.
Then start that node, and after it the others, which rejoin by themselves.`,
		Example: "  tidemark etcd force-quorum --config prod/a.example/tidemark.yaml\n" +
			"  tidemark etcd force-quorum --config prod/a.example/tidemark.yaml --execute",
		Args: cli.NoArguments,
	}
	execute := c.Flags().Bool("execute", false, cli.ExecuteHelp)
	c.RunE = onVoter(c, func(o etcdmember.Options) error {
		survivor, err := etcdmember.ForceQuorum(c.Context(), o, *execute)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("node %d has etcd's log up to index %d\n", o.Node, survivor.AppliedIndex)
		others := render.Dash(strings.Join(survivor.Others, ", "))
		if *execute {
			text += fmt.Sprintf("removed the other members: %s\nstart this node, and then the others\n", others)
		} else {
			text += fmt.Sprintf("would remove the other members: %s\n%s\n", others, cli.NothingChanged)
		}
		_, err = fmt.Fprint(c.OutOrStdout(), text)
		return err
	})
	return c
}
