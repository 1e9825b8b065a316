package inspect

import (
	"fmt"
	"io"

	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// CheckResult is the result for one log, or for a file that logs share.
type CheckResult struct {
	Dir      string   `json:"dir"`
	Start    int64    `json:"start_offset"`
	End      int64    `json:"end_offset"`
	Segments int      `json:"segments"`
	Batches  int64    `json:"batches"`
	Records  int64    `json:"records"`
	Bytes    int64    `json:"bytes"`
	Repairs  []string `json:"repairs"`  // what a start would cut or rebuild
	Problems []string `json:"problems"` // what a start cannot repair
	Notes    []string `json:"notes"`    // worth knowing, but not wrong
	Kept     int      `json:"kept"`     // files in the quarantine, which are not part of the log

	// Journal is the content of a journal; nil for anything else.
	Journal []JournaledRecords `json:"journal,omitempty"`

	shared bool // a file that logs share, not a log
	loses  bool // the repairs of a start lose intact batches
}

func newCheckedLog(dir string) CheckResult {
	return CheckResult{Dir: dir, Repairs: []string{}, Problems: []string{}, Notes: []string{}}
}

// NewSharedFile returns a result without findings for a file that logs share.
func NewSharedFile(name string) CheckResult {
	result := newCheckedLog(name)
	result.shared = true
	return result
}

func (r CheckResult) ok() bool { return len(r.Problems) == 0 && len(r.Repairs) == 0 }

// Print prints the result for people.
func (r CheckResult) Print(w io.Writer) {
	state := "ok"
	if !r.ok() {
		state = "NOT OK"
	}
	switch {
	case r.Journal != nil:
		fmt.Fprintf(w, "%s  %s  %s of records\n", r.Dir, state, render.Size(r.Bytes))
		printJournaled(w, r.Journal)
	case r.shared:
		fmt.Fprintf(w, "%s  %s\n", r.Dir, state)
	default:
		fmt.Fprintf(w, "%s  %s  offsets %d to %d  %s\n", r.Dir, state, r.Start, r.End, render.Size(r.Bytes))
	}
	for _, text := range r.Repairs {
		fmt.Fprintf(w, "  a start would repair: %s\n", text)
	}
	for _, text := range r.Problems {
		fmt.Fprintf(w, "  problem: %s\n", text)
	}
	for _, text := range r.Notes {
		fmt.Fprintf(w, "  note: %s\n", text)
	}
	if r.Kept > 0 {
		fmt.Fprintf(w, "  %s in the quarantine, not part of the log\n", render.Plural(r.Kept, "file"))
	}
}

// JournaledRecords are records of one segment of a partition in a journal.
type JournaledRecords struct {
	Dir     string `json:"dir"` // name of the partition's directory, or empty
	TopicID string `json:"topic_id"`
	Index   int32  `json:"partition"`
	Segment int64  `json:"segment"`
	First   int64  `json:"first_offset"`
	Next    int64  `json:"next_offset"`
	Bytes   int64  `json:"bytes"`
}

// name returns the partition that the records belong to.
func (j JournaledRecords) name() string {
	if j.Dir == "" {
		return fmt.Sprintf("partition %d of topic id %s, of which there is no directory", j.Index, j.TopicID)
	}
	return j.Dir
}

// printedPartitions bounds how many partitions of a journal are printed for people.
const printedPartitions = 20

func printJournaled(w io.Writer, all []JournaledRecords) {
	for _, j := range all[:min(len(all), printedPartitions)] {
		fmt.Fprintf(w, "  holds of %s: %s", j.name(), render.Size(j.Bytes))
		if j.Next > j.First {
			fmt.Fprintf(w, ", offsets %d to %d", j.First, j.Next-1)
		}
		fmt.Fprintln(w)
	}
	if more := len(all) - printedPartitions; more > 0 {
		fmt.Fprintf(w, "  and %s; --output json names them\n", render.Plural(more, "more segment"))
	}
}
