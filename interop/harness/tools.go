package harness

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Tool is a call of one of Kafka's command line tools. No argument may contain a tab or a newline.
type Tool struct {
	Class string
	Args  []string
	Stdin []byte
}

// ToolResult has a tool's exit code, and its standard output and error in the order of printing.
type ToolResult struct {
	Code int
	Out  string
}

// TryTools runs tools one after the other in one JVM, whose start costs more than most calls do.
func TryTools(t *testing.T, tools ...Tool) []ToolResult {
	t.Helper()
	var lines bytes.Buffer
	for _, tool := range tools {
		if tool.Stdin != nil {
			file := filepath.Join(t.TempDir(), "stdin")
			require.NoError(t, os.WriteFile(file, tool.Stdin, 0o600))
			fmt.Fprintf(&lines, "<%s\t", file)
		}
		fmt.Fprintln(&lines, strings.Join(append([]string{tool.Class}, tool.Args...), "\t"))
	}
	command := Install.JavaProgram("kafka/Tools.java")
	command.Stdin = &lines
	out, errs, err := Bounded(t, command, 5*time.Minute)
	require.NoError(t, err, "%.3000s", errs)
	results := make([]ToolResult, len(tools))
	for i := range results {
		header, rest, _ := bytes.Cut(out, []byte("\n"))
		var size int
		_, err := fmt.Sscanf(string(header), "exit %d %d", &results[i].Code, &size)
		require.NoError(t, err, "%.300s\n%.3000s", out, errs)
		results[i].Out = string(rest[:size])
		out = rest[size:]
	}
	return results
}

// Tools is [TryTools] for calls that must succeed and log no error. It returns what each printed.
func Tools(t *testing.T, tools ...Tool) (printed []string) {
	t.Helper()
	for i, result := range TryTools(t, tools...) {
		call := tools[i].Class + " " + strings.Join(tools[i].Args, " ")
		require.Zero(t, result.Code, "%s\n%.2000s", call, result.Out)
		for line := range strings.Lines(result.Out) {
			require.NotContains(t, line[:min(len(line), maxLogPrefix)], "ERROR", call)
		}
		printed = append(printed, result.Out)
	}
	return printed
}

// maxLogPrefix is enough for the time, thread and level of a log line. Longer lines may be records of many megabytes.
const maxLogPrefix = 1000
