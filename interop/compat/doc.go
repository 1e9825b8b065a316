// Package compat tests that this tree keeps the interfaces of the last release and opens the data that it stored. The release is
// built from the commit in scripts/released-commit, so the tests need the repository's history.
package compat
