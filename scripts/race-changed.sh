#!/usr/bin/env bash
# Runs the race detector on the concurrent packages that have changed since scripts/base.sh, the most changed first. It stops after
# the given number of seconds, and lists the packages that it did not finish.
set -euo pipefail
cd "$(dirname "$0")/.."

budget=${1:?usage: scripts/race-changed.sh SECONDS}
base=$(scripts/base.sh)

# The tests of these run whole nodes. Any one of them would use up the budget.
too_slow='^(node|cmd|internal/testing/integration)(/|$)'

# changed_dirs prints the directories of changed Go files, by their changed lines outside tests.
changed_dirs() {
	{
		git diff --numstat --no-renames "$base" -- '*.go'
		git ls-files --others --exclude-standard -- '*.go' | sed 's/^/1 0 /'
	} | awk '
		$3 !~ /^interop\/|\/testdata\// {
			dir = $3; sub(/\/[^\/]*$/, "", dir)
			lines[dir] += ($3 ~ /_test\.go$/) ? 0 : $1 + $2
		}
		END { for (dir in lines) print lines[dir], dir }
	' | sort -k1,1nr -k2 | cut -d' ' -f2
}

is_concurrent_and_tested() {
	compgen -G "$1/*_test.go" >/dev/null && grep -qE '"sync(/atomic)?"|/x/sync/|^\s+go [a-zA-Z]' "$1"/*.go
}

dirs=$(changed_dirs)
left=() failed=0
for dir in $dirs; do
	is_concurrent_and_tested "$dir" || continue
	remaining=$((budget - SECONDS))
	if [[ $dir =~ $too_slow ]] || ((remaining <= 0)); then
		left+=("$dir")
		continue
	fi
	# Within a directory, go test prints a failure at once, so the end of the budget cannot hide one.
	status=0
	output=$(CGO_ENABLED=1 timeout "$remaining" go -C "$dir" test -race -exec "'$PWD/scripts/race-exec.sh'" 2>&1) || status=$?
	if ((status == 0)); then
		tail -n 1 <<<"$output"
	elif ((status == 124)) && ! grep -qE -e '--- FAIL|WARNING: DATA RACE' <<<"$output"; then
		left+=("$dir")
	else
		echo "$output"
		failed=1
	fi
done
echo "Changed since $base, and left to make verify SHARDS=race: ${left[*]:-nothing}"
exit $failed
