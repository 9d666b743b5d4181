#!/usr/bin/env bash
# Usage: tools/step.sh DESCRIPTION COMMAND...
# Runs a step of the build. It prints one line, with a dot for every five seconds, and shows the command's output only
# if the command fails or is interrupted.
set -u
description=$1
shift
log=$(mktemp) || exit 1

printf 'make: %s ...' "$description"
# `sleep` outlives the loop, so it must not keep a pipe open. The loop also ends if this script is killed.
while sleep 5 >/dev/null && kill -0 $$; do printf .; done 2>/dev/null &
ticker=$!

# With a trap, Bash waits for the interrupted command and then continues below.
interrupted=
trap interrupted=yes INT
"$@" >"$log" 2>&1
status=$?
kill "$ticker" 2>/dev/null

if [ "$status" -eq 0 ]; then
  echo " $SECONDS s"
else
  echo " failed"
  { echo "$*"; cat "$log"; } >&2
fi
rm -f "$log"
if [ -n "$interrupted" ]; then
  # End by the signal, so that the caller stops too instead of giving advice about a failure.
  trap - INT
  kill -INT $$
fi
exit "$status"
