#!/usr/bin/env bash
# Runs every fuzz target for the given time, such as 60s. It goes on after a failure, and ends with the targets that failed.
set -euo pipefail
cd "$(dirname "$0")/.."

failed=()
while IFS=: read -r file declaration; do
	package=$(dirname "$file") target=${declaration#func }
	echo "$package $target"
	go test -run '^$' -fuzz "^$target\$" -fuzztime "$1" "$package" </dev/null || failed+=("$package $target")
done < <(grep -roE --include='*_test.go' --exclude-dir=interop --exclude-dir=testdata '^func Fuzz[A-Za-z0-9_]*' . | sort)

if ((${#failed[@]} > 0)); then
	printf 'FAILED: %s\n' "${failed[@]}"
	exit 1
fi
