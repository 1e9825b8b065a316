// Package compat tests that this tree keeps the interfaces of every release and opens the data that they stored. The releases
// are built from the commits in scripts/releases, so the tests need the repository's history.
package compat
