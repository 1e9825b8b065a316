package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

// jobsTimeout is above the time for which the server waits for the metadata and for other nodes.
const jobsTimeout = 15 * time.Second

// NewJobs returns the command `tidemark jobs`.
func NewJobs() *cobra.Command {
	c := &cobra.Command{
		Use:   "jobs",
		Short: "List background jobs, with their lag and why they fail",
		Long: `List the ingestions, captures, views, rebuilds, mirrors, moves and lakes of all nodes, as far as you may describe them.
Tables with a bucket that cannot be opened are listed too, and so is maintenance that keeps failing, such as uploads or compaction.

LAG counts the records or rows that a job has yet to store, and BEHIND is the time since its output was last known to be complete.
A dash means that it was not measured.`,
		Example: "  tidemark jobs\n  tidemark jobs --problems --output json",
		Args:    cli.NoArguments,
	}
	client := kclient.AddFlags(c)
	problemsOnly := c.Flags().Bool("problems", false, "list only the jobs that are failing or whose state is unknown, and fail if there are any")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		list, err := listJobs(c.Context(), chooseSource(c.Context(), kc), *problemsOnly)
		if err != nil {
			return err
		}
		if asJSON {
			err = render.WriteJSON(c.OutOrStdout(), list)
		} else {
			err = printJobs(c.OutOrStdout(), list.Jobs)
		}
		if problems := jobProblems(list); err == nil && *problemsOnly && len(problems) > 0 {
			return errors.New(strings.Join(problems, ", "))
		}
		for _, note := range jobProblems(&jobapi.List{HiddenProblems: list.HiddenProblems, Stale: list.Stale}) {
			cli.Warnf(c, "%s", note)
		}
		return err
	}
	return c
}

func listJobs(ctx context.Context, server kmsg.Requestor, problemsOnly bool) (*jobapi.List, error) {
	ctx, cancel := context.WithTimeout(ctx, jobsTimeout)
	defer cancel()
	resp, err := jobapi.Call(ctx, server, jobapi.Request{ProblemsOnly: problemsOnly})
	if err != nil {
		return nil, err
	}
	return resp.List, nil
}

// jobProblems returns what keeps the jobs from being called healthy, in the words of a verdict.
func jobProblems(list *jobapi.List) (problems []string) {
	counts := map[jobapi.State]int{}
	offline := 0
	for _, job := range list.Jobs {
		if job.Kind == jobapi.OfflineTable {
			offline++
		} else {
			counts[job.State]++
		}
	}
	if offline > 0 {
		problems = append(problems, render.Plural(offline, "table")+" offline")
	}
	add := func(n int, state string) {
		if n > 0 {
			problems = append(problems, render.Plural(n, "job")+" "+state)
		}
	}
	add(counts[jobapi.Failing], "failing")
	add(counts[jobapi.Unknown], "in an unknown state")
	add(list.HiddenProblems, "with problems that you may not describe")
	if list.Stale {
		problems = append(problems, "the list of jobs may be out of date")
	}
	return problems
}

func printJobs(out io.Writer, jobs []jobapi.Job) error {
	t := render.NewTable(out, "KIND", "NAME", "NODE", "STATE", "LAG", "BEHIND", "REASON")
	for _, job := range jobs {
		lag := "-"
		if job.Records != nil {
			lag = render.Count(*job.Records)
		}
		behind := "-"
		if job.Ms != nil {
			behind = units.FormatDuration((time.Duration(*job.Ms) * time.Millisecond).Round(time.Second))
		}
		t.Row(job.Kind, job.Name, nodeList(job.Node), job.State, lag, behind, render.Dash(inOneLine(job.Reason)))
	}
	return t.Flush()
}

// addJobs adds the jobs that have problems. A server that cannot list jobs adds nothing, and one that fails to says so.
func (i *clusterInfo) addJobs(ctx context.Context, server kmsg.Requestor) {
	list, err := listJobs(ctx, server, true)
	switch {
	case errors.Is(err, jobapi.ErrUnsupported):
	case err != nil:
		i.JobProblems = []string{"the jobs cannot be checked: " + err.Error()}
	default:
		i.Jobs = list.Jobs
		i.JobProblems = jobProblems(list)
	}
}

func (i clusterInfo) printJobs(out io.Writer) error {
	const shown = 20
	if len(i.Jobs) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(out)
	err := printJobs(out, i.Jobs[:min(shown, len(i.Jobs))])
	if more := len(i.Jobs) - shown; more > 0 && err == nil {
		_, err = fmt.Fprintf(out, "and %d more; 'tidemark jobs --problems' lists all\n", more)
	}
	return err
}

// inOneLine joins the lines of a reason. It leaves out the one with which DuckDB points at a place in the line above.
func inOneLine(reason string) string {
	var lines []string
	for line := range strings.Lines(reason) {
		if text := strings.TrimSpace(line); text != "" && text != "^" {
			lines = append(lines, text)
		}
	}
	return strings.Join(lines, "; ")
}
