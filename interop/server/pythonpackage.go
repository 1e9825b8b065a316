package server

import (
	"fmt"
	"os/exec"
	"path/filepath"
)

// InstallPythonPackage builds the wheel of python/ and installs it under dir. It returns the directory for PYTHONPATH.
func (in Install) InstallPythonPackage(dir string) (string, error) {
	const script = `"$0" -m flit_core.wheel --outdir "$1" "$2" &&
		"$0" -m pip install --quiet --disable-pip-version-check --no-index --no-deps --no-compile --target "$1/site" "$1"/tidemark-*.whl`
	out, err := exec.Command("sh", "-c", script, in.Path("venv", "bin", "python"), dir, filepath.Join(in.Root(), "python")).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("server: the Python package: %w\n%s", err, out)
	}
	return filepath.Join(dir, "site"), nil
}
