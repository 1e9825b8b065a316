#!/usr/bin/env bash
# Runs every fuzz target for a time, such as 60s, or a count of inputs, such as 5000x. It goes on after a failure, and ends with the
# targets that failed.
set -euo pipefail
cd "$(dirname "$0")/.."

# `go test -fuzz` would link a package's tests again for each target, which takes longer than a short run.
binary=$(mktemp -d)/fuzz.test
trap 'rm -rf "$(dirname "$binary")"' EXIT
failed=()
built=
while IFS=: read -r file declaration; do
	package=$(dirname "$file") target=${declaration#func }
	if [ "$package" != "$built" ]; then
		go test -c -fuzz . -o "$binary" "$package"
		corpus=$(go env GOCACHE)/fuzz/$(go list "$package")
		built=$package
	fi
	echo "$package $target"
	(cd "$package" && "$binary" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$1" -test.fuzzcachedir "$corpus" </dev/null) ||
		failed+=("$package $target")
done < <(grep -roE --include='*_test.go' --exclude-dir=interop --exclude-dir=testdata '^func Fuzz[A-Za-z0-9_]*' . | sort)

if ((${#failed[@]} > 0)); then
	printf 'FAILED: %s\n' "${failed[@]}"
	exit 1
fi
