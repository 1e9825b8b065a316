package inspect

import (
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// CheckOutput is the JSON of a check.
type CheckOutput struct {
	Checked []CheckResult `json:"checked"`
	Summary CheckSummary  `json:"summary"`
}

// CheckSummary ends a check: what was read, what was found, and what to do next.
type CheckSummary struct {
	Partitions int   `json:"partitions"`
	Segments   int   `json:"segments"` // with a file of records
	Batches    int64 `json:"batches"`
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`

	Unsound  int    `json:"unsound_partitions"`
	Shared   int    `json:"unsound_shared_files"` // checkpoints, journals and the like
	Repairs  int    `json:"repairs"`              // findings that a start repairs
	Problems int    `json:"problems"`             // findings that it does not
	Notes    int    `json:"notes"`
	Next     string `json:"next"` // empty if nothing is wrong
}

// Summarize adds up the results of checking some paths.
func Summarize(checked []CheckResult, paths []string) CheckSummary {
	s, byHand := CheckSummary{}, false
	for _, r := range checked {
		s.Repairs, s.Problems, s.Notes = s.Repairs+len(r.Repairs), s.Problems+len(r.Problems), s.Notes+len(r.Notes)
		switch {
		case r.shared && !r.ok():
			s.Shared++
		case !r.shared:
			s.Partitions++
			s.Segments, s.Batches, s.Records = s.Segments+r.Segments, s.Batches+r.Batches, s.Records+r.Records
			s.Bytes += r.Bytes
			if !r.ok() {
				s.Unsound++
			}
			byHand = byHand || len(r.Problems) > 0 || r.loses
		}
	}
	repair := fmt.Sprintf("'tidemark log repair %s' shows how, and changes nothing without --apply", cmdline.Join(paths...))
	switch {
	case byHand:
		s.Next = "repair before the server starts: " + repair
	case s.Problems > 0:
		s.Next = "each problem above says what to do"
	case s.Unsound > 0:
		s.Next = "the next start of the server repairs that: " + repair
	case s.Repairs > 0:
		s.Next = "the next start of the server repairs that"
	}
	return s
}

// Text is the summary in a few lines.
func (s CheckSummary) Text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "checked %s: %s, %s, %s, %s\n", render.Plural(s.Partitions, "partition"), render.Plural(s.Segments, "segment"),
		render.Plural(s.Batches, "batch"), render.Plural(s.Records, "record"), render.Size(s.Bytes))
	if s.Repairs+s.Problems == 0 {
		b.WriteString("found nothing wrong")
	} else {
		fmt.Fprintf(&b, "found %s that a start repairs, %s that it does not", render.Plural(s.Repairs, "fault"), render.Count(s.Problems))
	}
	if s.Notes > 0 {
		fmt.Fprintf(&b, "; %s", render.Plural(s.Notes, "note"))
	}
	b.WriteString("\n")
	return b.String()
}

// Err is the error of a check that found something wrong, or nil.
func (s CheckSummary) Err() error {
	var what []string
	if s.Unsound > 0 {
		what = append(what, fmt.Sprintf("%d of %s", s.Unsound, render.Plural(s.Partitions, "partition")))
	}
	if s.Shared > 0 {
		what = append(what, render.Plural(s.Shared, "shared file"))
	}
	if len(what) == 0 {
		return nil
	}
	return fmt.Errorf("%s not sound; %s", strings.Join(what, " and "), s.Next)
}
