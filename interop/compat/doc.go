// Package compat tests that this tree keeps the documented interfaces of 0.10.0 and later, and opens the data of every release in scripts/releases.
//
// testdata/VERSION has a release's recordings: listings of its interfaces, and directories that it wrote. They are always checked.
// The last release is also built from the repository's history and run, unless COMPAT_RELEASES lists others, or is "all" or "none".
package compat
