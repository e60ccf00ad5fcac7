#!/bin/sh
# usage: measured.sh FILE LABEL COMMAND...
#
# Runs a benchmark and saves its output in FILE, below the date, the commit, the machine and LABEL,
# the command that repeats it. A failed benchmark leaves FILE unchanged.
set -eu

file=$1 label=$2
shift 2

cpu=$(sed -n 's/^model name[^:]*: //p' /proc/cpuinfo 2>/dev/null | head -n 1)
[ -n "$cpu" ] || cpu=$(sysctl -n machdep.cpu.brand_string 2>/dev/null || uname -m)
cpus=$(getconf _NPROCESSORS_ONLN)
commit=$(git rev-parse --short HEAD)
git diff --quiet HEAD -- ':!docs' ':!*.md' || commit=$commit-dirty # earlier results are no change

mkdir -p "$(dirname "$file")"
trap 'rm -f "$file.new" "$file.code"' EXIT
{
	printf 'date: %s\ncommit: %s\ncommand: %s\ncpus: %s\ncpu: %s\n\n' "$(date +%Y-%m-%d)" "$commit" "$label" "$cpus" "$cpu"
	code=0
	"$@" || code=$?
	echo "$code" >"$file.code"
} | tee "$file.new"
code=$(cat "$file.code")
[ "$code" -eq 0 ] || exit "$code"
mv "$file.new" "$file"
