package house

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheScheduledWorkflowRunsEveryStepOfTheNight(t *testing.T) {
	var steps, scheduled []string
	for _, m := range regexp.MustCompile(`(?m)^step (\w+) `).FindAllStringSubmatch(readFile(t, "scripts/nightly.sh"), -1) {
		steps = append(steps, m[1])
	}
	for _, m := range regexp.MustCompile(`target: nightly, steps: (.*)}`).FindAllStringSubmatch(readFile(t, ".github/workflows/nightly.yml"), -1) {
		scheduled = append(scheduled, strings.Fields(m[1])...)
	}
	slices.Sort(steps)
	require.NotEmpty(t, steps)
	require.ElementsMatch(t, slices.Compact(steps), scheduled)
}
