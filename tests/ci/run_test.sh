#!/usr/bin/env bash
# Runs one test for ctest in a temporary directory of its own, and prints the CPU time that it used.
# If the test fails, the files that it left are moved to KEEP_DIR. If ctest kills this script after
# a timeout, KEEP_DIR is a link to them.
#   run_test.sh KEEP_DIR COMMAND...
set -u
keep=$1
shift

MEMORY=/dev/shm
MEMORY_FREE_MIB_MIN=4096

# On tmpfs, one test's fsyncs cannot stall another's members. In a container, it is often small and
# cannot hold programs.
memory_is_usable() {
  [ -w $MEMORY ] && ! grep -qE "^\S+ $MEMORY .*noexec" /proc/mounts &&
    (($(stat -f -c '%a * %S' $MEMORY) >> 20 >= MEMORY_FREE_MIB_MIN))
}

parent=${TMPDIR:-/tmp}
if [ -z "${TEST_ON_DISK:-}" ] && memory_is_usable; then parent=$MEMORY; fi
scratch=$(mktemp -d "$parent/hf.XXXXXX") || exit 1 # Short, because sockets' paths are limited.
trap 'rm -rf --one-file-system "$scratch"; [ ! -L "$keep" ] || rm "$keep"' EXIT
chmod 1777 "$scratch" # Some tests start processes as other users.
export TMPDIR=$scratch TEST_TMPDIR=$scratch/
rm -rf "$keep"
mkdir -p "${keep%/*}" && ln -s "$scratch" "$keep"

# With its autogroup feature, Linux divides the CPU between sessions before it divides it between
# threads. In a session of its own, a test is then not starved by another that has many threads.
# The session gets the niceness of this script, but no Ctrl-C from the terminal.
trap 'pkill -KILL --session $! || kill -KILL -- -$!; wait; exit 130' HUP INT TERM
setsid env --default-signal=INT,QUIT \
  bash -c 'nice 2>/dev/null >/proc/$$/autogroup; exec "$@"' run_test "$@" &
TIMEFORMAT=$'\nCPU seconds: %U + %S'
time wait $!
code=$?
if ((code != 0 && code != 77)) && [ -n "$(ls -A "$scratch")" ]; then
  rm "$keep" && mv "$scratch" "$keep" && echo "The files of $scratch are now in $keep."
fi
exit $code
