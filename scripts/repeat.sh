#!/usr/bin/env bash
# Runs the tests that a change adds several times, so that a flaky one fails before it lands. A test is new if BASE has none of its
# name, so moving a test does not make it new. Tests behind a build tag belong to `make peers` or `make nightly`, and are left out.
# REPEAT_INTEROP=no also leaves out those in interop/, which can take minutes each.
#
#   make repeat BASE=main REPEATS=20
set -euo pipefail
cd "$(dirname "$0")/.."

repeats=${REPEATS:-5}
declaration='^func Test[A-Za-z0-9_]*\(t \*testing\.T\)'
base=$(scripts/base.sh)

# new_tests prints a line for each package with new tests: its directory, and their names as alternatives of a pattern.
new_tests() {
	awk -F: '
		{ name = $NF; sub(/^func /, "", name); sub(/\(.*/, "", name) }
		NR == FNR { old[name]; next }
		!(name in old) {
			dir = $1; sub(/\/[^\/]*$/, "", dir)
			names[dir] = names[dir] "|" name
		}
		END { for (dir in names) print dir, substr(names[dir], 2) }
	' <(git grep -hoE "$declaration" "$base" -- '*_test.go') \
		<(git grep --untracked -oE "$declaration" -- '*_test.go' ':!*/testdata/*') | sort
}

# repeat MODULE: runs the new tests of the packages on standard input, whose directories are relative to that module.
repeat() {
	local dir names packages=() pattern=
	while read -r dir names; do
		packages+=("./$dir")
		pattern+="|$names"
	done
	((${#packages[@]} > 0)) || return 0
	mapfile -t packages < <(go -C "$1" list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "${packages[@]}")
	((${#packages[@]} > 0)) || return 0
	go -C "$1" test -p 4 -count="$repeats" -timeout 30m -run "^(${pattern#|})\$" "${packages[@]}"
}

tests=$(new_tests)
echo "repeat: $(grep -oE '[ |]Test' <<<"$tests" | wc -l) tests are new since $base; repeating $repeats times"
sed '/^interop\//d; /^$/d' <<<"$tests" | repeat .
if [[ ${REPEAT_INTEROP:-yes} == yes ]]; then
	sed -n 's/^interop\///p' <<<"$tests" | repeat interop
fi
