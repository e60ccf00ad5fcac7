#!/bin/sh
# usage: vulncheck.sh GOVULNCHECK DATABASE ARGUMENT...
#
# Runs govulncheck with the arguments, and fails if the packages call code with a known
# vulnerability, including in the standard library. If the database is unreachable, it prints a
# line that begins with NOT CHECKED and succeeds, because no code change can fix that.
set -u

govulncheck=$1 database=$2
shift 2

reachable() {
	case $database in
	http*) curl -fsS --retry 2 --max-time 30 -o /dev/null "$database/index/db.json.gz" ;;
	esac
}

not_checked() {
	echo "NOT CHECKED for vulnerabilities: $database cannot be reached. Run make vulncheck with network access, or set VULNDB=file:///... to a local copy"
	exit 0
}

reachable || not_checked
"$govulncheck" -db "$database" "$@"
code=$?
# It uses one exit code for every failure to scan, including packages that do not build.
if [ $code -eq 1 ]; then
	reachable || not_checked
fi
exit $code
