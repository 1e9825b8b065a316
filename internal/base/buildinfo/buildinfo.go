// Package buildinfo finds out which source a binary was built from.
package buildinfo

import (
	"regexp"
	"runtime/debug"
)

// pseudoVersion matches the end of the version that Go gives a commit without a tag: its time and its abbreviated hash.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// Source returns the tag that `go install PACKAGE@VERSION` fetched, and the revision, which is a commit's hash or that tag.
// Each is empty if unknown. A build in a checkout has no tag, since its files may differ from the tagged ones.
func Source(build *debug.BuildInfo) (tag, revision string) {
	for _, setting := range build.Settings {
		if setting.Key == "vcs.revision" {
			return "", setting.Value
		}
	}
	if build.Main.Sum == "" { // only a downloaded module has a checksum
		return "", ""
	}
	if match := pseudoVersion.FindStringSubmatch(build.Main.Version); match != nil {
		return "", match[1]
	}
	return build.Main.Version, build.Main.Version
}
