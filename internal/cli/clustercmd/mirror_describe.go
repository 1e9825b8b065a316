package clustercmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

func newMirrorList(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List the mirrors", Example: "  tidemark mirror list", Args: cli.NoArguments}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		resp, err := call(c, flags, &mirrorapi.Request{Action: mirrorapi.Describe})
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), append([]mirrorapi.Mirror{}, resp.Mirrors...))
		}
		table := render.NewTable(c.OutOrStdout(), "MIRROR", "STATE", "SOURCE", "TOPICS", "LAG", "PROBLEMS")
		for _, m := range resp.Mirrors {
			table.Row(m.Name, m.State, strings.Join(m.Servers, ","), len(m.Mirrored), lagText(m.Progress, m.Mirrored...), len(m.Problems))
		}
		return table.Flush()
	}
	return c
}

func newMirrorDescribe(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "describe NAME",
		Short:   "Show the lag of each topic, the time left, and what is in the way",
		Example: "  tidemark mirror describe prod\n  tidemark mirror describe prod -o json    with every partition",
		Args:    cli.Exactly("NAME"),
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		resp, err := call(c, flags, &mirrorapi.Request{Action: mirrorapi.Describe, Name: args[0]})
		if err != nil {
			return err
		}
		if len(resp.Mirrors) != 1 {
			return fmt.Errorf("there is no mirror %q", args[0])
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), resp.Mirrors[0])
		}
		return printMirror(c.OutOrStdout(), resp.Mirrors[0])
	}
	return c
}

func printMirror(w io.Writer, m mirrorapi.Mirror) error {
	head := fmt.Sprintf("%s: %s, topics %s from %s", m.Name, m.State, m.Topics, strings.Join(m.Servers, ","))
	if m.BytesPerSecond > 0 {
		head += fmt.Sprintf(", at most %s/s", render.Size(m.BytesPerSecond))
	}
	fmt.Fprintf(w, "%s\n\n", render.Text(head))
	table := render.NewTable(w, "TOPIC", "STATE", "PARTITIONS", "COPIED", "LAG", "PROGRESS", "TIME LEFT")
	var notes []string
	for _, t := range m.Mirrored {
		copied, lag, percent, left := render.Count(t.Copied), lagText(t.Progress, t), "-", "-"
		if t.State == mirrorapi.Promoted {
			copied = "-"
		}
		if t.State == mirrorapi.Mirroring {
			percent, left = percentText(t.Progress), timeLeft(t.Progress)
		}
		table.Row(t.Name, t.State, len(t.Partitions), copied, lag, percent, left)
		notes = append(notes, reasons(t)...)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for i, note := range append(notes, m.Problems...) {
		if i == 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintln(w, render.Text(note))
	}
	return nil
}

// reasons returns a line for each different reason among a topic's partitions.
func reasons(t mirrorapi.Topic) (lines []string) {
	counts := map[string]int{}
	for _, p := range t.Partitions {
		counts[p.Reason]++
	}
	for _, p := range t.Partitions {
		n := counts[p.Reason]
		delete(counts, p.Reason)
		switch {
		case p.Reason == "" || n == 0:
		case n == 1:
			lines = append(lines, fmt.Sprintf("%s-%d: %s", t.Name, p.Index, p.Reason))
		default:
			lines = append(lines, fmt.Sprintf("%s-%d and %d more: %s", t.Name, p.Index, n-1, p.Reason))
		}
	}
	return lines
}

// lagText is a dash unless the source's end is known for some partition. It says 0 only while all of them follow the source.
func lagText(progress mirrorapi.Progress, topics ...mirrorapi.Topic) string {
	isKnown, allFollow := false, true
	for _, t := range topics {
		for _, p := range t.Partitions {
			isKnown = isKnown || p.SourceEnd >= 0
			allFollow = allFollow && (p.State == mirrorapi.Mirroring || p.State == mirrorapi.Promoted)
		}
	}
	if isKnown && (progress.Lag > 0 || allFollow) {
		return render.Count(progress.Lag)
	}
	return "-"
}

func percentText(p mirrorapi.Progress) string {
	if p.Lag == 0 {
		return "100%"
	}
	return fmt.Sprintf("%d%%", min(int(100*float64(p.Copied)/float64(p.Copied+p.Lag)), 99))
}

func timeLeft(p mirrorapi.Progress) string {
	const longest = 1000 * time.Hour
	if p.Lag == 0 {
		return "0s"
	}
	seconds := float64(p.Lag) / p.CatchUpRate
	if p.CatchUpRate <= 0 || seconds > longest.Seconds() {
		return "unknown"
	}
	return (time.Duration(seconds+1) * time.Second).String()
}
