package tablecmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// quietWait is how long a rebuild may wait for one thing before the command says for what.
const quietWait = 3 * time.Second

func errUnchanged(name string) error {
	return fmt.Errorf("%s was not rebuilt, and is as it was", render.Text(fclient.ShortName(name)))
}

// await shows the progress on a terminal, and anywhere what the rebuild keeps waiting for.
func (c RebuildCall) await(ctx context.Context, started *protocol.Rebuild) (*protocol.Rebuild, error) {
	out := c.Command.ErrOrStderr()
	var bar *render.Progress
	var reason, said string
	var since time.Time
	endBar := func(done int64) {
		if bar != nil {
			bar.Finish(done)
			bar = nil
		}
	}
	state, err := c.Client.AwaitRebuild(ctx, started, func(r *protocol.Rebuild) {
		if r.Reason != reason {
			reason = r.Reason
			since = time.Now()
		}
		if reason != "" && reason != said && time.Since(since) > quietWait {
			endBar(r.Done)
			said = reason
			c.Command.PrintErrln("waiting:", render.Text(reason))
		}
		if r.Total == 0 || !render.IsTerminal(out) {
			return
		}
		if bar == nil {
			bar = render.NewProgress(out, "rebuilding", r.Total)
		}
		bar.SetTotal(r.Total)
		bar.Set(r.Done)
	})
	if err != nil {
		endBar(0)
		return nil, fmt.Errorf("%w; the rebuild may go on, see 'tidemark table rebuild %s --status'", err, fclient.ShortName(started.Name))
	}
	endBar(state.Done)
	return state, nil
}

func (c RebuildCall) printState(r *protocol.Rebuild) error {
	if c.AsJSON {
		return render.WriteJSON(c.Command.OutOrStdout(), r)
	}
	name := fclient.ShortName(r.Name)
	unit := "row"
	if r.Ingestion != "" {
		unit = "record"
	}
	var lines []string
	switch r.State {
	case protocol.RebuildDone:
		lines = append([]string{
			fmt.Sprintf("rebuilt %s from %s%s", name, render.Plural(r.Done, unit), leavingOut(r.LeftOut)),
			fmt.Sprintf("The old table can be read as %s until %s.", fclient.ShortName(r.OldTable), time.UnixMilli(r.ExpiresMs).UTC().Format(time.RFC3339)),
		}, r.Notes...)
	case protocol.RebuildStopped:
		lines = withFindings(fmt.Sprintf("the rebuild of %s has stopped: %s", name, r.Reason), r.Findings)
	default:
		lines = []string{fmt.Sprintf("rebuilding %s: %s of %s", name, render.Count(r.Done), render.Plural(r.Total, unit))}
		if r.Total == 0 {
			lines = []string{"rebuilding " + name}
		}
		if r.Reason != "" {
			lines = append(lines, "waiting: "+r.Reason)
		}
	}
	return c.printLines(lines)
}

func leavingOut(rows int64) string {
	if rows == 0 {
		return ""
	}
	return ", leaving out " + render.Count(rows)
}

func withFindings(reason string, findings []string) []string {
	lines := []string{reason}
	for _, finding := range findings {
		lines = append(lines, "  "+finding)
	}
	return lines
}

func (c RebuildCall) printLines(lines []string) error {
	for i := range lines {
		lines[i] = render.Text(lines[i])
	}
	_, err := fmt.Fprintln(c.Command.OutOrStdout(), strings.Join(lines, "\n"))
	return err
}

func (c RebuildCall) printCheck(check *protocol.RebuildCheck) error {
	table := &protocol.Table{Name: protocol.FullName(c.Table), Options: check.Options, Schemas: []protocol.Schema{check.Schema}}
	var err error
	if c.AsJSON {
		shown := describe(table)
		err = render.WriteJSON(c.Command.OutOrStdout(), struct {
			*protocol.RebuildCheck
			Schema string `json:"schema"`
		}{check, shown.Schema})
	} else {
		err = c.printCheckText(table, check)
	}
	if err == nil && check.Reason != "" {
		return errUnchanged(c.Table)
	}
	return err
}

func (c RebuildCall) printCheckText(table *protocol.Table, check *protocol.RebuildCheck) error {
	if err := printTable(fclient.Call{Command: c.Command}, table, nil, nil); err != nil {
		return err
	}
	lines := []string{"", fmt.Sprintf("The table has %s. The new one needs about %s beside it.", render.Plural(check.Rows, "row"), render.Size(check.Bytes))}
	if check.LeftOut > 0 && check.Reason == "" {
		lines = append(lines, fmt.Sprintf("It would leave out %s.", render.Plural(check.LeftOut, "row")))
	}
	lines = append(lines, check.Notes...)
	if check.Reason != "" {
		return c.printLines(append(lines, withFindings("The rebuild would stop: "+check.Reason, check.Findings)...))
	}
	return c.printLines(append(lines, "Nothing was found that would stop the rebuild. Run the command without --dry-run to start it."))
}
