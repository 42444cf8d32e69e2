#!/usr/bin/env bash
# try_image.sh IMAGE: runs a member and an agent from the image of deploy/Containerfile, and reads
# through an outage. The two containers share a network that has only loopback. CONTAINER_ENGINE
# names another program than docker, such as podman.
set -euo pipefail
[ $# = 1 ] || { echo "usage: $0 IMAGE" >&2 && exit 2; }
image=$1
engine=${CONTAINER_ENGINE:-docker}
member=holdfast-try-member-$$
agent=holdfast-try-agent-$$
files=$(mktemp -d)

clean_up() {
  local code=$? name
  for name in "$member" "$agent"; do
    [ "$code" = 0 ] || "$engine" logs "$name" >&2 || true
    "$engine" rm --force --volumes "$name" >/dev/null || true
  done
  rm -r "$files"
}
trap clean_up EXIT

# ctl ARGS: runs holdfastctl in the agent's container, which outlives the member's.
ctl() { "$engine" exec "$agent" holdfastctl "$@"; }
as_root() { ctl --user root --password-file /try/root.password "$@"; }
read_key() { ctl --endpoints 127.0.0.1:2479 get /config/pool-size --print-value-only; }

eventually() {
  local deadline=$((SECONDS + 60))
  until "$@" 2>"$files/error"; do
    [ "$SECONDS" -lt "$deadline" ] || { cat "$files/error" >&2 && return 1; }
    sleep 1
  done
}

openssl rand -hex 16 >"$files/root.password"
cat >"$files/agent.json" <<'END'
{
  "endpoints": ["127.0.0.1:2379"],
  "credentials": {"user": "root", "password_file": "/try/root.password"},
  "listen": [{"address": "127.0.0.1:2479", "identity": "agent", "readers": "anybody"}],
  "prefixes": [{"prefix": "/config/"}]
}
END
chmod -R a+rX "$files"

"$engine" run --detach --name "$agent" --network none --user 2479:2479 --volume "$files:/try:ro" \
  "$image" holdfast-agent --config /try/agent.json >/dev/null
"$engine" run --detach --name "$member" --network "container:$agent" --volume "$files:/try:ro" \
  --env HOLDFAST_ROOT_PASSWORD_FILE=/try/root.password "$image" >/dev/null

eventually as_root put /config/pool-size 200
if ctl get /config/pool-size 2>/dev/null; then
  echo "the member serves a client that has not logged in" >&2
  exit 1
fi
has_the_key() { [ "$(read_key)" = 200 ]; }
eventually has_the_key

"$engine" stop "$member" >/dev/null
has_the_key
"$engine" start "$member" >/dev/null
has_kept_the_key() { [ "$(as_root get /config/pool-size --print-value-only)" = 200 ]; }
eventually has_kept_the_key
echo "$image served a read while its member was down, and kept its data"
