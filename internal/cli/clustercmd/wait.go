package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

func newWait(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "wait",
		Short: "Wait until the cluster is healthy, and all its nodes and voters run",
		Long: `Wait until the cluster is healthy, every node that is not drained runs, and every voter of the embedded etcd votes. Use it
after a first start, and between the steps of a rolling restart. It keeps trying while no server answers, and prints what it waits for.`,
		Example: "  tidemark cluster wait\n  tidemark cluster wait --timeout 1h",
		Args:    cli.NoArguments,
	}
	var timeout time.Duration
	cli.DurationVar(c.Flags(), &timeout, "timeout", 10*time.Minute, "fail after this long")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if timeout <= 0 {
			return cli.Usagef(c, "--timeout must be positive")
		}
		if _, err := flags.Login(); err != nil { // waiting mends no setting
			return err
		}
		ctx, cancel := context.WithTimeout(c.Context(), timeout)
		defer cancel()
		reason := "no server has answered"
		for ctx.Err() == nil {
			outcome, err := checkComplete(ctx, flags)
			switch {
			case err == nil:
				_, err := fmt.Fprintln(c.OutOrStdout(), outcome)
				return err
			case errors.Is(err, errNoCluster):
				return err
			case ctx.Err() == nil && err.Error() != reason:
				reason = err.Error()
				c.PrintErrln("waiting:", reason)
			}
			_ = backoff.Sleep(ctx, 500*time.Millisecond) // the loop's condition checks
		}
		return fmt.Errorf("stopped waiting: %s: %w", reason, ctx.Err())
	}
	return c
}

// checkComplete asks the cluster, and returns what it lacks as an error. Failing maintenance is only named in the outcome, because it
// does not make a restart unsafe, and a restart may mend it.
func checkComplete(ctx context.Context, flags *kclient.Flags) (outcome string, err error) {
	client, err := flags.Connect(ctx)
	if err != nil {
		return "", err
	}
	defer client.Close()
	source := chooseSource(ctx, client)
	status, err := clusterstatus.Check(ctx, source)
	if err != nil {
		return "", err
	}
	if status == nil {
		return "", errNoCluster
	}
	quorum, err := clusterstatus.FetchQuorum(ctx, source)
	if err != nil {
		return "", err
	}
	if err := findMissing(status, quorum); err != nil {
		return "", err
	}
	list, err := listJobs(ctx, source, true)
	switch {
	case errors.Is(err, jobapi.ErrUnsupported):
	case err != nil:
		return "", err
	case len(list.FailingMaintenance()) > 0:
		return "all nodes run and are in sync, but maintenance keeps failing; 'tidemark jobs --problems' has the cause", nil
	}
	return "healthy", nil
}

// findMissing returns the first reason why no node should be stopped now. quorum is nil with an outside etcd.
func findMissing(status *clusterstatus.Status, quorum *clusterstatus.Quorum) error {
	for _, n := range status.Nodes {
		if !n.Active() && !n.Drained {
			return fmt.Errorf("node %d is %s", n.ID, n.State)
		}
	}
	if !status.Healthy() {
		return errors.New(verdict(status))
	}
	if quorum == nil {
		return nil
	}
	for _, v := range quorum.Voters {
		switch {
		case !v.IsUp():
			return fmt.Errorf("voter %d of etcd: %s", v.Node, v.State)
		case len(v.Alarms) > 0:
			return fmt.Errorf("voter %d of etcd: %s", v.Node, v.Alarms[0])
		case !slices.ContainsFunc(status.Nodes, func(n clusterstatus.Node) bool { return n.ID == v.Node }):
			return fmt.Errorf("node %d has not joined yet", v.Node)
		}
	}
	return nil
}
