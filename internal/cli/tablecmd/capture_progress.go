package tablecmd

import (
	"fmt"
	"io"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// logInterval is the time between two lines of progress when the output is not a terminal.
const logInterval = 10 * time.Second

// progress shows what a command waits for: in one line on a terminal, and elsewhere in a line now and then.
type progress struct {
	w          io.Writer
	isTerminal bool
	shown      time.Time
	hasLine    bool
}

func newProgress(w io.Writer) *progress {
	return &progress{w: w, isTerminal: render.IsTerminal(w), shown: time.Now()}
}

func (p *progress) show(capture *protocol.Capture) {
	const terminalColumns = 79
	line := render.Text(progressLine(capture))
	switch {
	case line == "":
	case p.isTerminal:
		_, _ = fmt.Fprintf(p.w, "\r%-*.*s", terminalColumns, terminalColumns, line)
		p.hasLine = true
	case time.Since(p.shown) >= logInterval:
		_, _ = fmt.Fprintln(p.w, line)
		p.shown = time.Now()
	}
}

func (p *progress) finish() {
	if p.hasLine {
		_, _ = fmt.Fprintf(p.w, "\r%79s\r", "")
	}
}

// progressLine is about the table of which the most rows were read.
func progressLine(capture *protocol.Capture) string {
	var current protocol.CapturedTable
	left := 0
	for _, t := range capture.Captured {
		if !isBusy(t) {
			continue
		}
		left++
		if left == 1 || t.ReadRows > current.ReadRows {
			current = t
		}
	}
	if left == 0 {
		return capture.Reason
	}
	current.LeftOut = nil
	return fmt.Sprintf("%s left; %s: %s", render.Plural(left, "table"), current.Name, detail(current))
}
