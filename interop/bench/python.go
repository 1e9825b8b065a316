package main

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
)

// pythonMain runs a script of peers/ in one of the virtual environments that setup.sh installs.
func pythonMain(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: bench python venv|venv-lake SCRIPT [ARGUMENT...]")
	}
	return driver.With(func(e driver.Env) error {
		script := e.Install.PythonIn(args[0], args[1], args[2:]...)
		return driver.RunPython(ctx, e.Install, e.Binary, script)
	})
}
