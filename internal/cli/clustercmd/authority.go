package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clusterfiles"
)

const (
	copyAndRestart = "Copy the .pem files of each node to its machine, and restart the nodes one at a time."
	copyOnly       = "Copy the .pem files of each node to its machine. No restart is needed."
	updateClients  = "Give the new ca.pem to every client."
)

func newReplaceAuthority() *cobra.Command {
	c := &cobra.Command{
		Use:   "replace-authority DIR STEP",
		Short: "Replace the authority of etcd or of the listeners, without downtime",
		Long: `Replace a certificate authority in the DIR of 'tidemark cluster init'. STEP is trust, then issue, then retire: a new authority
is trusted beside the old one, all certificates are issued from it, and the old one is no longer trusted. Each step prints what to
copy; finish that before the next. The command contacts no server.`,
		Example: "  tidemark cluster replace-authority prod trust\n  tidemark cluster replace-authority prod trust --listeners",
		Args:    cli.Exactly("DIR", "STEP"),
	}
	listeners := c.Flags().Bool("listeners", false, "replace the authority that clients trust, instead of etcd's")
	var certificates clusterfiles.Certificates
	c.RunE = writesFiles(c, &certificates, func() error {
		distribute := copyAndRestart
		if *listeners {
			distribute = updateClients
		}
		step := clusterfiles.RotationStep(c.Flags().Arg(1))
		advice, known := map[clusterfiles.RotationStep]string{
			clusterfiles.TrustNew:  distribute + " Then run the step issue.",
			clusterfiles.IssueNew:  copyOnly + " Then run the step retire.",
			clusterfiles.RetireOld: distribute + " The old certificates are refused from then on.",
		}[step]
		if !known {
			return cli.Usagef(c, "STEP is trust, issue or retire, not %q", step)
		}
		result, err := clusterfiles.ReplaceAuthority(c.Flags().Arg(0), *listeners, step, certificates)
		if err != nil {
			return err
		}
		return printFiles(c, result, advice)
	})
	return c
}
