#!/usr/bin/env bash
# Checks the files in dist/ against what a release promises: the checksums match, the binaries are for their platform, static
# and of the right version, and one that this machine can run does run.
#
#   scripts/check-release.sh VERSION
set -euo pipefail
cd "$(dirname "$0")/../dist"

version=${1:?usage: scripts/check-release.sh VERSION}
fail() { echo "check-release: $*" >&2; exit 1; }

sha256sum --quiet -c SHA256SUMS
[ "$(wc -l <SHA256SUMS)" = "$(find . -type f ! -name SHA256SUMS | wc -l)" ] || fail "a file has no sum"

for binary in tidemark-*-*; do
	IFS=- read -r _ os arch <<<"$binary"
	built=$("${GO:-go}" version -m "$binary")
	[[ $built == *GOOS=$os* && $built == *GOARCH=$arch* ]] || fail "$binary is for another platform"
	[ -x "$binary" ] || fail "$binary is not executable"
	# A dynamic program names its loader.
	if grep -aqE '/lib(64)?/ld-(linux|musl)' "$binary"; then fail "$binary is not static"; fi
	grep -aqF "$version" "$binary" || fail "$binary does not hold its version"
	if grep -aqF "$(dirname "$PWD")/" "$binary"; then fail "$binary holds a path of the machine that built it"; fi
done

here=tidemark-$("${GO:-go}" env GOHOSTOS)-$("${GO:-go}" env GOHOSTARCH)
if [ -f "$here" ]; then
	"./$here" version | grep -F "tidemark $version (" >/dev/null || fail "$here says $("./$here" version)"
fi
echo "release: dist/ is complete"
