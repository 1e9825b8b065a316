package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// frozenManual has the programs and the linked examples of that release's manual. They are never changed.
const frozenManual = "manual-0.10.0"

func TestTheProgramsOfAReleasedManualRunUnchanged(t *testing.T) {
	t.Parallel()
	user := version{tree: t.TempDir()} // the reader prints what the writer has left there
	for _, name := range []string{"readme", "kafkalog", "writer", "reader"} {
		dir := filepath.Join(frozenManual, name)
		want, err := os.ReadFile(filepath.Join("testdata", dir, "output.txt"))
		require.NoError(t, err)
		require.Equal(t, string(want), user.run(t, current.build(t, dir)), name)
	}
}

func TestTheExamplesOfAReleasedManualPassUnchanged(t *testing.T) {
	t.Parallel()
	args := []string{"-C", "interop", "test", "-count=1"}
	for _, library := range []string{"kafkalog", "tablet", "tableclient"} {
		args = append(args, "./compat/testdata/"+frozenManual+"/examples/"+library)
	}
	current.run(t, "go", args...)
}
