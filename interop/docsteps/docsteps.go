// Package docsteps runs the commands of a section of the manual as they are written, so that they cannot go out of date.
package docsteps

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Blocks returns the indented code blocks between a heading, such as "## Back up", and the next heading of a Markdown file.
func Blocks(file, heading string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(string(text), "\n"+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	var blocks []string
	for paragraph := range strings.SplitSeq(section, "\n\n") {
		if strings.HasPrefix(strings.TrimLeft(paragraph, "\n"), "    ") {
			blocks = append(blocks, paragraph)
		}
	}
	if len(blocks) == 0 {
		return nil, fmt.Errorf("%s has no commands under %q", file, heading)
	}
	return blocks, nil
}

// Run runs a block in a shell that stops at the first failure, and returns its output. The command tidemark is binary, and
// env holds further variables as NAME=VALUE.
func Run(ctx context.Context, block, binary string, env ...string) (string, error) {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return "", err
	}
	command := exec.CommandContext(ctx, "sh", "-ec", `tidemark() { "$0" "$@"; }`+"\n"+block, binary)
	command.Env = append(os.Environ(), env...)
	out, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s\n%w; it printed:\n%s", block, err, out)
	}
	return string(out), err
}
