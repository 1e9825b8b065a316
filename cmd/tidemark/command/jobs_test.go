package command

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

func TestJobsAndClusterShowAMirrorThatHasLostItsSource(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	expect := func(want string) {
		target.eventually(func(c *assert.CollectT) { require.Regexp(c, want, target.try("jobs").Out) })
	}
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	expect(`^KIND +NAME +NODE +STATE +LAG +BEHIND +REASON\nmirror +m +1 +running +0 +- +-\n$`)
	require.JSONEq(t, `{"jobs": []}`, target.run("jobs", "--problems", "-o", "json").Out)
	require.NotContains(t, target.run("cluster").Out, "job")

	source.CutPower(nodetest.Cut{})
	expect(`mirror +m +1 +failing +- +- +\S`)
	target.fails("1 job failing", "jobs", "--problems")
	require.Regexp(t, `(?s)\n1 job failing\n.*\nmirror +m +1 +failing `, target.run("cluster").Out)

	target.run("mirror", "pause", "m")
	expect(`mirror +m +1 +paused +- +- +-\n`)
	target.run("jobs", "--problems")
}
