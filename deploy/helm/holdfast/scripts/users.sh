#!/bin/bash
# users.sh RUN [role ROLE [read PREFIX | readwrite PREFIX]... user USER]...
#              [[option OPTION]... limit PREFIX]...
# Gives each user its role. A role's name depends on its permissions, so a change grants a new role
# before it deletes the old one. Roles that the chart did not create are left alone. The limits
# come last, because they need every member, and a revocation must not wait for that.
set -euo pipefail
run=$1
shift

ctl() {
  # This is a failure, so that a new job tries again if its node still has the old ConfigMap.
  if [ "$(</etc/holdfast/users/run)" != "$run" ]; then
    echo "this job is not that of the latest upgrade: if there is a newer one, delete this one" >&2
    exit 1
  fi
  holdfastctl --timeout 60s "$@"
}

users=$(ctl user list)
roles=$(ctl role list)
wanted=
while (($#)) && [ "$1" != option ]; do
  case $1 in
    role)
      role=$2
      wanted+=$role$'\n'
      grep -qxF "$role" <<<"$roles" || ctl role add "$role"
      ;;
    user)
      grep -qxF "$2" <<<"$users" || ctl user add "$2" --no-password
      ctl user grant-role "$2" "$role"
      ;;
    *) ctl role grant-permission --prefix -- "$role" "$1" "$2" ;;
  esac
  shift 2
done
while read -r role; do
  if [[ $role =~ ^helm-.*-[0-9a-f]{16}$ ]] && ! grep -qxF "$role" <<<"$wanted"; then
    ctl role delete "$role" </dev/null
  fi
done <<<"$roles"
options=()
while (($#)); do
  if [ "$1" = option ]; then
    options+=("$2")
  else
    ctl rule limit "${options[@]}" -- "$2"
    options=()
  fi
  shift 2
done
