package house

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A bar ends a cell even inside backquotes, and the cells beyond those of the header are not shown.
func TestEveryRowOfATableInTheManualHasTheCellsOfItsHeader(t *testing.T) {
	for _, page := range manualPages(t) {
		header := 0
		for line := range strings.Lines(readFile(t, page)) {
			bars := strings.Count(line, "|") - strings.Count(line, `\|`)
			switch {
			case !strings.HasPrefix(strings.TrimSpace(line), "|"):
				header = 0
			case header == 0:
				header = bars
			default:
				assert.Equal(t, header, bars, "%s: %s", page, line)
			}
		}
	}
}
