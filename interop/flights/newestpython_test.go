//go:build peers

package flights

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePackageAndTheWorkersOnThePythonOfTheImage(t *testing.T) {
	files, err := fs.Glob(pythonTests(), "test*.py")
	require.NoError(t, err)
	runPythonTests(t, "venv-python-newest", files...)
}
