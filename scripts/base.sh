#!/usr/bin/env bash
# Prints the commit before the change that is being checked: BASE, or else the commit at which this branch left its upstream. In a clone
# of the change itself that is unknown, so the change is taken to be the commits of its last four hours.
set -euo pipefail
cd "$(dirname "$0")/.."

base=${BASE:-}
if [[ -z $base ]]; then
	base=$(git merge-base HEAD '@{upstream}' 2>/dev/null) || base=
	if [[ -z $base || $base == "$(git rev-parse HEAD)" ]]; then
		newest=$(git log -1 --format=%ct)
		base=$(git rev-list -1 --before="$((newest - 4 * 3600))" HEAD)
	fi
fi
if ! git rev-parse --quiet --verify --short "$base^{commit}"; then
	echo "cannot tell what has changed, since the commit before the change is not in this clone; fetch it, and set BASE" >&2
	exit 1
fi
