package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newCaptureList(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List captures with their state and retained WAL", Args: cli.NoArguments, Example: "  tidemark capture list"}
	header := []string{"CAPTURE", "SOURCE", "STATE", "TABLES", "AS OF", "RETAINED WAL"}
	return asList(server, c, (*tableclient.Client).ListCaptures, header, func(capture *protocol.Capture) []any {
		return []any{capture.Name, capture.From, capture.State, countStates(capture), asOf(capture), retained(capture)}
	})
}

func addCaptureWaitFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("wait", false, "wait until the tables have everything that the source has committed; fail if the capture is failing, has no table, or one is stopped or known to differ")
}

// awaitCapture may return the capture with an error.
func awaitCapture(ctx context.Context, c fclient.Call, name string) (*protocol.Capture, error) {
	progress := newProgress(c.ErrOrStderr())
	defer progress.finish()
	capture, err := c.Client.AwaitCapture(ctx, name, progress.show)
	if err != nil {
		return capture, err
	}
	return capture, checkCaptured(capture)
}

// checkCaptured says why a capture that has caught up still lacks what a user waits for.
func checkCaptured(capture *protocol.Capture) error {
	following := 0
	for _, t := range capture.Captured {
		if t.State != protocol.TableFollowing {
			continue
		}
		following++
		if v := t.Verification; v != nil && v.Done && v.Differing > 0 && !v.Repair {
			return fmt.Errorf("table %s: %s", t.Name, t.Reason)
		}
	}
	if following == 0 {
		return fmt.Errorf("capture %s follows no table: none of the source's matches %s", capture.Name, strings.Join(capture.Tables, ","))
	}
	return nil
}

func newCaptureDescribe(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "describe NAME", Short: "Show a capture's settings, and the state of each table", Args: cli.Exactly("NAME"),
		Example: "  tidemark capture describe shop\n  tidemark capture describe shop --wait --output json",
	}
	return asDescribe(server, c, addCaptureWaitFlag(c), (*tableclient.Client).DescribeCapture, awaitCapture, printCapture)
}

func printCapture(c fclient.Call, capture *protocol.Capture) error {
	out := render.NewTable(c.OutOrStdout(), "capture", capture.Name)
	out.Row("from", capture.From)
	out.Row("tables", strings.Join(capture.Tables, ","))
	out.RowIf("exclude-tables", strings.Join(capture.ExcludeTables, ","), len(capture.ExcludeTables) > 0)
	out.RowIf("exclude", strings.Join(capture.Exclude, ","), len(capture.Exclude) > 0)
	out.RowIf("columns", strings.Join(capture.Columns, ","), len(capture.Columns) > 0)
	out.RowIf("type", strings.Join(capture.Types, " "), len(capture.Types) > 0)
	out.RowIf("text", strings.Join(capture.Text, ","), len(capture.Text) > 0)
	out.RowIf("copy-rate", capture.CopyRate, capture.CopyRate > 0)
	out.RowIf("lake", true, capture.Lake)
	out.RowIf("buckets", capture.Buckets, capture.Buckets > 0)
	out.RowIf("soft-deletes", true, capture.SoftDeletes)
	out.RowIf("use-existing", true, capture.UseExisting)
	out.Row("publication", capture.Publication)
	out.Row("slot", capture.Slot)
	out.RowIf("node", capture.Node, capture.Node >= 0)
	out.Row("state", capture.State)
	out.RowIf("reason", capture.Reason, capture.Reason != "")
	out.Row("as of", asOf(capture))
	out.Row("retained WAL", retained(capture))
	for _, warning := range capture.Warnings {
		out.Row("warning", warning)
	}
	out.Row()
	tables := render.NewTable(c.OutOrStdout(), "TABLE", "SOURCE", "STATE", "DETAIL")
	for _, t := range capture.Captured {
		tables.Row(t.Name, t.Source, t.State, render.Dash(detail(t)))
	}
	return cmp.Or(out.Flush(), tables.Flush())
}

func detail(t protocol.CapturedTable) string {
	var parts []string
	if isBusy(t) {
		text := render.Count(t.ReadRows)
		if t.EstimatedRows > t.ReadRows {
			text += " of about " + render.Count(t.EstimatedRows)
		}
		if t.State == protocol.TableFollowing {
			text = "verifying: " + text
		}
		parts = append(parts, text+" rows read")
	}
	if t.Reason != "" {
		parts = append(parts, t.Reason)
	}
	if len(t.LeftOut) > 0 && t.State != protocol.TableStopped { // its reason ends in a command
		parts = append(parts, "left out: "+strings.Join(t.LeftOut, ", "))
	}
	return strings.Join(parts, "; ")
}

// isBusy reports whether the source's rows are being read for a table.
func isBusy(t protocol.CapturedTable) bool {
	isVerifying := t.State == protocol.TableFollowing && t.Verification != nil && !t.Verification.Done
	return t.State == protocol.TableCopying || t.State == protocol.TableRepairing || isVerifying
}

func countStates(capture *protocol.Capture) string {
	counts := map[string]int{}
	for _, t := range capture.Captured {
		counts[t.State]++
	}
	var parts []string
	for _, state := range []string{protocol.TableFollowing, protocol.TableCopying, protocol.TableRepairing, protocol.TableStopped, protocol.TableSkipped, protocol.TableRemoved} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[state], state))
		}
	}
	return render.Dash(strings.Join(parts, ", "))
}

func asOf(capture *protocol.Capture) string {
	if capture.LSN == "" {
		return "-"
	}
	return fmt.Sprintf("%s at %s", capture.LSN, time.UnixMilli(capture.CommittedMs).UTC().Format(time.RFC3339))
}

func retained(capture *protocol.Capture) string {
	if capture.RetainedBytes < 0 {
		return "unknown"
	}
	return render.Size(capture.RetainedBytes)
}
