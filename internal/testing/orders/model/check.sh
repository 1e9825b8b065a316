#!/usr/bin/env bash
# Checks protocol.pml with Spin: as it is, it must pass, and with each of its faults it must fail. Needs spin and a C compiler.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$(dirname "$0")/protocol.pml" "$work"
cd "$work"

# verify [FAULT] prints the report of a search of all states.
verify() {
	spin ${1:+"-D$1"} -a protocol.pml >/dev/null
	cc -O1 -w -DSAFETY -DCOLLAPSE -DMEMLIM=4096 -o pan pan.c
	./pan -m100000 -w26 -n || true
}

report=$(verify)
if ! grep -q 'errors: 0$' <<<"$report" || grep -q 'not completed\|too small\|MEMLIM' <<<"$report"; then
	echo "$report"
	exit 1
fi
echo "the protocol holds in $(awk '/states, stored/ {print $1}' <<<"$report") states"

for fault in DELETE_FENCE_AHEAD TRIM_WITHOUT_PROOF NO_SECOND_LISTING NO_CONFIRMATION; do
	report=$(verify "$fault")
	if ! grep -q 'assertion violated' <<<"$report"; then
		echo "$report"
		echo "the model does not notice $fault"
		exit 1
	fi
	echo "the model fails with $fault, as it must"
done
