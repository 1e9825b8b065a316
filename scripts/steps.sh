# shellcheck shell=bash
# Sourced by scripts that run checks as steps. When the script exits, it prints the seconds of each step, and then what each failed step
# printed last, so that the end of the output says what is wrong.

scratch=$(mktemp -d)
touch "$scratch/times" "$scratch/failed"

# step NAME COMMAND...: runs the command, and prints its output when it ends, so that steps can run side by side. A failure does not
# end the script. The processor seconds include those of servers that a test kills.
step() {
	local name=$1 log=$scratch/$1.running status=0 TIMEFORMAT='%0R %0U %0S' seconds
	shift
	echo "== $name began at $(date -u +%H:%M:%S)"
	(time "$@" >"$log" 2>&1) 2>"$scratch/$name.time" || status=$? # a subshell, so that steps in the background do not count
	read -ra seconds <"$scratch/$name.time"
	printf '%8d %8d %8d  %s\n' "${seconds[@]}" "$name" >>"$scratch/times"
	((status == 0)) || echo "$name" >>"$scratch/failed"
	mv "$log" "$scratch/$name.log"
	printf '\n== %s\n%s\n\n' "$name" "$(<"$scratch/$name.log")"
}

# stop_if_failed ends the script if a step has failed.
stop_if_failed() {
	[[ ! -s $scratch/failed ]] || exit 1
}

# last_lines LOG: go test prints a failure among the packages that passed, so these are left out, and the failed tests are named again.
# So are the first failed assertions, which the logs of servers would push out of the last lines.
last_lines() {
	grep -Ev '^(ok|\?) ' "$1" | tail -n 60 || true
	grep -E -m 3 -A 14 'Error Trace:|^panic: |^WARNING: DATA RACE' "$1" | cut -c 1-500 || true
	grep -E '^ *--- FAIL|^FAIL[[:space:]]+[a-z]' "$1" | sort -u | head -n 20 || true
}

finish_steps() {
	local log name
	jobs -pr | xargs -r kill
	for log in "$scratch"/*.running; do
		[[ ! -e $log ]] || printf '\n== %s (not finished)\n%s\n' "$(basename "$log" .running)" "$(<"$log")"
	done
	printf '\n%8s %8s %8s  step\n' seconds user system
	cat "$scratch/times"
	printf '%8d in all\n' "$SECONDS"
	while read -r name; do
		printf '\n== FAILED: %s. Its last lines:\n' "$name"
		last_lines "$scratch/$name.log"
	done <"$scratch/failed"
	rm -rf "$scratch"
}
trap finish_steps EXIT
