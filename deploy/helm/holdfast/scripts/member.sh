#!/bin/bash
# Starts a member, and prepares a paused one for a forced recovery or a restore (docs/run/helm.md).
set -euo pipefail
volume=/var/lib/holdfast
settings=/etc/holdfast/settings/$POD_NAME.toml
# This file ends the pause. It holds additional flags, and disappears with the pod.
resumed=/run/holdfast/flags

fail() { echo "$POD_NAME: $*" >&2; exit 1; }
setting() { sed -n "s/^$1 = \"\(.*\)\"$/\1/p" "$settings"; }

resume() {
  for flag; do echo "$flag"; done >$resumed.new
  mv $resumed.new $resumed
}

move_data_aside() {
  [ ! -e $volume/data ] || mv -vT $volume/data "$(mktemp -d $volume/data.old-XXXX)"
}

verb=${1:-}
[ "$verb" = run ] || [ "$verb" = wait ] || [ ! -e $resumed ] || fail "the pause is over"
case $verb in
  run)
    flags=()
    [ ! -e $resumed ] || mapfile -t flags <$resumed
    HOLDFAST_INITIAL_CLUSTER_STATE=$(</etc/holdfast/record/state)
    export HOLDFAST_INITIAL_CLUSTER_STATE
    exec holdfastd --config-file="$settings" "${flags[@]}"
    ;;
  wait)
    trap 'exit 1' TERM
    echo "paused by members.paused: see docs/run/helm.md"
    until [ -e $resumed ]; do sleep 1; done
    sleep 1  # The end of this container would kill the command that has ended the pause.
    ;;
  resume)
    resume
    ;;
  force)
    [ -e $volume/data/member.json ] || fail "this member has no data: choose another one"
    rm -f $volume/data/forced-new-cluster
    resume --force-new-cluster
    ;;
  join)
    added=$(tr -d "\"'")
    grep -qx "HOLDFAST_NAME=$POD_NAME" <<<"$added" ||
      fail "standard input is not the output of: holdfastctl member add $POD_NAME"
    move_data_aside
    resume --initial-cluster-state=existing \
      --initial-cluster="$(sed -n 's/^HOLDFAST_INITIAL_CLUSTER=//p' <<<"$added")"
    ;;
  restore)
    work=$volume/restore
    trap 'rm -rf $work' EXIT
    rm -rf $work
    mkdir -p $work/backups
    tar -x -C $work/backups
    holdfastctl snapshot restore $work/backups --data-dir $work/data --name "$POD_NAME" \
      --initial-cluster "$(setting initial-cluster)" \
      --initial-advertise-peer-urls "$(setting initial-advertise-peer-urls)" "${@:2}"
    move_data_aside
    mv -T $work/data $volume/data
    sync $volume
    ;;
  *)
    fail "usage: member.sh force | join | restore OPTION... | resume"
    ;;
esac
