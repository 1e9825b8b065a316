package command

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/buildinfo"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// version is the newest release in CHANGELOG.md, unless the linker (-X) sets another, or `go install` fetched a tag.
var version = "0.12.0"

// buildCommit is the revision that the binary was built from.
var buildCommit = "unknown"

func init() {
	if build, ok := debug.ReadBuildInfo(); ok {
		tag, revision := buildinfo.Source(build)
		version = cmp.Or(tag, version)
		buildCommit = cmp.Or(revision, buildCommit)
	}
}

// buildInfo is what `tidemark version` prints.
type buildInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func readBuildInfo() buildInfo {
	return buildInfo{Version: version, Commit: buildCommit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
}

func newVersion() *cobra.Command {
	c := &cobra.Command{
		Use:   "version",
		Short: "Print the version of this binary",
		Example: `  tidemark version
  tidemark version --output json`,
		Args: cli.NoArguments,
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		info := readBuildInfo()
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), info)
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "tidemark %s (commit %s, %s, %s)\n", info.Version, info.Commit, info.Go,
			info.Platform)
		return err
	}
	return c
}
