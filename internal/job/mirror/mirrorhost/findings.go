package mirrorhost

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// severity says what a finding means for a promotion.
type severity int

const (
	// advice is about something that the mirror is not meant to copy. It is printed as a warning, and fails no verification.
	advice severity = iota
	// notice is a difference that can still be corrected afterwards. A promotion prints it and goes on.
	notice
	// pending is a finding that copying or time may end. A promotion waits.
	pending
	// blocking is a finding that lasts until somebody acts. A promotion fails.
	blocking
)

// everyTopic is the topic of a finding that could concern any of them.
const everyTopic = ""

// reasonsShown bounds the reasons in the error of a promotion. Verify lists all.
const reasonsShown = 5

// finding is a difference between the source and this cluster, or a failure to compare or copy something.
type finding struct {
	part     string // what it holds up, for the supervisor
	topic    string // whose promotion it concerns
	severity severity
	text     string // complete in itself
}

// findings are the result of a pass, in the order in which they were made.
type findings []finding

// waiting is the error of a promotion that should be tried again.
type waiting struct{ reason error }

func (w waiting) Error() string { return w.reason.Error() }

func waitFor(format string, args ...any) error { return waiting{reason: fmt.Errorf(format, args...)} }

// concerning returns the findings that bear on one of the topics.
func (all findings) concerning(topics []string) findings {
	return slices.DeleteFunc(slices.Clone(all), func(f finding) bool {
		return f.topic != everyTopic && !slices.Contains(topics, f.topic)
	})
}

// obstacle returns why the findings forbid a promotion, or nil. It is a [waiting] error unless one of them is blocking.
func (all findings) obstacle() error {
	reasons := all.withSeverity(blocking).summary()
	if reasons != "" {
		return errors.New(reasons)
	}
	reasons = all.withSeverity(pending).summary()
	if reasons != "" {
		return waitFor("%s", reasons)
	}
	return nil
}

func (all findings) withSeverity(s severity) findings {
	return slices.DeleteFunc(slices.Clone(all), func(f finding) bool { return f.severity != s })
}

func (all findings) summary() string {
	return strings.Join(abridge(all.texts(), reasonsShown), "; ")
}

// texts returns each different text once.
func (all findings) texts() []string {
	var texts []string
	seen := map[string]bool{}
	for _, f := range all {
		if !seen[f.text] {
			seen[f.text] = true
			texts = append(texts, f.text)
		}
	}
	return texts
}

// byPart returns one error for each part that has findings.
func (all findings) byPart() map[string]error {
	grouped := map[string]findings{}
	for _, f := range all {
		grouped[f.part] = append(grouped[f.part], f)
	}
	errs := map[string]error{}
	for part, ofPart := range grouped {
		errs[part] = errors.New(ofPart.summary())
	}
	return errs
}

// abridge replaces the lines beyond a limit with their count.
func abridge(lines []string, limit int) []string {
	if len(lines) <= limit {
		return lines
	}
	return append(slices.Clone(lines[:limit]), fmt.Sprintf("and %d more", len(lines)-limit))
}
