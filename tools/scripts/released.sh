#!/bin/sh
# usage: released.sh CLONE
#
# Prints the directories of the modules that a release tags: those without a comment in go.work.
exec sed -n 's|^[[:space:]]*\./\([^[:space:]]*\)$|\1|p' "$1/go.work"
