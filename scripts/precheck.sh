#!/usr/bin/env bash
# The checks that find most faults of a change soonest. Those of the source come first; if they pass, the changed packages are tested.
# It installs no peer, so the tests in interop/ are left to .ci/run.
#
#   make precheck BASE=main
set -euo pipefail
cd "$(dirname "$0")/.."

BASE=$(scripts/base.sh)
export BASE
. scripts/steps.sh

# The tests of these run whole nodes, or write many files of lakes, which takes minutes under the race detector; `make nightly` does that.
too_slow='^\./(node|node/importer|cmd/tidemark/command|internal/testing/.*|internal/lake/laketable)$'

step house go test ./internal/testing/house
stop_if_failed

step lint make lint &
step apidiff make compat-api
step docs make docs
step references go test -run 'IsCurrent$|Changelog' ./cmd/tidemark/command ./observe
step cross make cross
wait
stop_if_failed

changed=$(scripts/changed.sh)
with_race=$(grep -Ev "$too_slow" <<<"$changed" | xargs) || true
without_race=$(grep -E "$too_slow" <<<"$changed" | xargs) || true
[[ -z $with_race ]] || step "changed packages, with the race detector" make race RACE_PACKAGES="$with_race" &
[[ -z $without_race ]] || step "changed packages, without it" make test TEST_PACKAGES="$without_race"
step "new tests, repeated" env REPEATS="${REPEATS:-3}" REPEAT_INTEROP=no scripts/repeat.sh
wait
stop_if_failed
