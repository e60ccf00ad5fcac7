#!/bin/sh
# usage: simulate.sh GO HOURS SEED [RESULTS]
#
# Simulates clusters under faults for HOURS of virtual time, in half-hour runs starting at
# SEED. Each run has its own process and processor, which is cheaper than parallel goroutines
# that wait for each other. Each result is a line in the file RESULTS, and runs that are
# already listed there are skipped. A run that leaves no line, as when it violates an invariant and
# panics, gets one that counts it as failed.
# KEYVAL_SIM_MINUTES shortens each run.
set -eu

go=$1 hours=$2 seed=$3 results=${4:-$(mktemp)}
case $results in /*) ;; *) results=$PWD/$results ;; esac
commit=$(git describe --always --dirty --exclude '*')
export GOMAXPROCS=1 GODEBUG=adaptivestackstart=1 KEYVAL_SIM_MINUTES="${KEYVAL_SIM_MINUTES:-30}" KEYVAL_SIM_RESULTS="$results" KEYVAL_SIM_COMMIT="$commit"

"$go" test -vet=off -tags keyval_invariants -c -o bin/simulate ./apps/keyval/robustness/sim
set -- bin/simulate -test.run '^TestFaults$' -test.timeout 30m
failed=0 last=$((seed + hours * 2 - 1))
# Without the shell, xargs would stop after a run that was killed.
seq "$seed" $last |
	KEYVAL_SIM_RUNS=1 xargs -P "$(getconf _NPROCESSORS_ONLN)" -I '{}' sh -c '"$@" || exit 1' sh env KEYVAL_SIM_SEED='{}' "$@" || failed=1
for run in $(seq "$seed" $last); do
	grep -qs "^{\"seed\":$run," "$results" ||
		printf '{"seed":%d,"commit":"%s","broken":"the run crashed"}\n' "$run" "$commit" >>"$results"
done
KEYVAL_SIM_RUNS=0 "$@" -test.v
exit $failed
