#!/usr/bin/env bash
# Prints the packages with tests in whose directory or testdata a file has changed since scripts/base.sh, committed or not.
set -euo pipefail
cd "$(dirname "$0")/.."

base=$(scripts/base.sh)
dirs=$({ git diff --name-only "$base" && git ls-files --others --exclude-standard; } |
	sed -E 's#/testdata/.*#/#' | sed -En 's#(.*)/[^/]*$#./\1#p' | sort -u)
tested=$(go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... | sed "s#^$(go list -m)#.#")
grep -Fx "$dirs" <<<"$tested" || true
