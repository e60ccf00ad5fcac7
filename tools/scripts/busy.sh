#!/bin/sh
# usage: busy.sh COMMAND...
#
# Runs the command while other processes keep every processor busy.
set -u

for _ in $(seq "$(getconf _NPROCESSORS_ONLN)"); do
	# Each ends with this script, however that ends.
	while kill -0 $$ 2>/dev/null; do :; done >/dev/null &
done
"$@"
