package house

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// shownOutput matches a block of output, or a console block with a line that is no command.
var shownOutput = regexp.MustCompile("(?m)^```text\n[^`]|^```console\n(\\$ .*\n)+[^$`]")

func TestEveryPageShowsOutputEarlyAndKeepsRareCasesForLast(t *testing.T) {
	const openingLines = 55 // enough for a whole Go program
	for _, page := range manualPages(t) {
		if page == manualIndex || forwards(t, page) {
			continue
		}
		text := readFile(t, page)
		lines := strings.SplitAfter(text, "\n")
		opening := strings.Join(lines[:min(len(lines), openingLines)], "")
		assert.True(t, shownOutput.MatchString(opening), "%s does not begin with an example and its output", page)

		if _, rare, found := strings.Cut(text, "\n## Rules for rare cases\n"); found {
			assert.Contains(t, rare, "\n### ", "%s: each rare case has a heading", page)
			assert.NotContains(t, rare, "\n## ", "%s: rare cases come last", page)
		}
	}
}
