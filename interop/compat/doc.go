// Package compat tests that this tree keeps the interfaces of every release in scripts/releases, and opens the data that they stored.
//
// testdata/VERSION has a release's recordings: listings of its interfaces, and directories that it wrote. They are always checked.
// The last release is also built from the repository's history and run, unless COMPAT_RELEASES lists others, or is "all" or "none".
package compat
