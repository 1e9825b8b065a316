package tablecmd

import (
	"fmt"
	"io"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// meter counts rows and, on a terminal, shows them on a line that it erases at the end.
type meter struct {
	w            io.Writer
	visible      bool
	rows, total  int64 // total is 0 if unknown
	began, drawn time.Time
}

func newMeter(w io.Writer) *meter {
	return &meter{w: w, visible: render.IsTerminal(w), began: time.Now(), drawn: time.Now()}
}

func (m *meter) add(rows int64) {
	m.rows += rows
	if !m.visible || time.Since(m.drawn) < 100*time.Millisecond {
		return
	}
	m.drawn = time.Now()
	var share string
	if m.total >= m.rows && m.total > 0 {
		share = fmt.Sprintf("%3d%%  ", 100*m.rows/m.total)
	}
	_, _ = fmt.Fprintf(m.w, "\x1b[K%s%s\r", share, m)
}

func (m *meter) erase() {
	if m.visible {
		_, _ = io.WriteString(m.w, "\x1b[K")
	}
}

func (m *meter) String() string {
	took := max(time.Since(m.began), time.Millisecond)
	return fmt.Sprintf("%s in %v (%s rows/s)", render.Plural(m.rows, "row"), took.Round(time.Millisecond), render.Count(int64(float64(m.rows)/took.Seconds())))
}
