#!/bin/bash
# access.sh READY_FILE [client USER role ROLE [read PREFIX | readwrite PREFIX]...]...
#                      [[option OPTION]... limit PREFIX]...
# Keeps the chart's users and roles equal to these arguments, and sets the limits once. READY_FILE
# exists while both are known to be done. A role named helm-USER-DIGEST is the chart's, and so is
# its USER. All others are left alone (decision 038).
set -u -o pipefail
export LC_ALL=C
ready=$1
shift

declare -A role_of=() type_of=()  # By user, and by "USER PREFIX".
while (($#)) && [ "$1" != option ]; do
  case $1 in
    client) user=$2 ;;
    role) role_of[$user]=$2 ;;
    *) type_of[$user $2]=$1 ;;
  esac
  shift 2
done

change() { holdfastctl --timeout 20s "$@" </dev/null; }
ask() { change "$@" --consistency linearizable; }
has() { [[ $'\n'$1$'\n' == *$'\n'"$2"$'\n'* ]]; }
owner_of() { [[ $1 =~ ^helm-(.+)-[0-9a-f]{16}$ ]] && owner=${BASH_REMATCH[1]}; }

# decode VARIABLE FIELD JSON. The byte 0, which stands for "all keys", becomes empty.
decode() {
  [[ $3 =~ \"$2\":\"([^\"]*)\" ]] || return
  IFS= read -r -d '' "$1" < <(base64 -d <<<"${BASH_REMATCH[1]}") || :
}

# is_prefix KEY END. The values are UTF-8, so a wanted prefix never ends with the byte 255.
is_prefix() {
  local last next
  printf -v last %d "'${1: -1}"
  printf -v next '\\%03o' $(((last + 1) & 255))
  printf -v next %b "$next"
  [ -n "$1" ] && [ "$2" = "${1%?}$next" ]
}

# set_permissions USER ROLE. Only a person's edit gives the role a permission that must be revoked.
set_permissions() {
  local listed one key end name
  local -A held=()
  listed=$(ask role get "$2" -w json) || return
  while read -r one; do
    decode key key "$one" && decode end range_end "$one" || return
    name="$1 $key"
    if [ -n "${type_of[$name]:-}" ] && is_prefix "$key" "$end"; then
      [[ $one != *"\"type\":\"${type_of[$name]}\""* ]] || held[$name]=yes
    elif [[ $one == *'"range_end":"AA=="'* ]]; then
      change role revoke-permission --from-key -- "$2" "$key" || return
    else
      change role revoke-permission -- "$2" "$key" ${end:+"$end"} || return
    fi
  done < <(grep -o '{[^{}]*"range_end"[^{}]*}' <<<"$listed")
  for name in "${!type_of[@]}"; do
    [[ $name == "$1 "* && -z ${held[$name]:-} ]] || continue
    change role grant-permission --prefix -- "$2" "${type_of[$name]}" "${name#* }" || return
  done
}

# The new role comes before the old one goes, so a permission that stays is never interrupted.
set_client() {
  local role=${role_of[$1]} granted old
  has "$roles" "$role" || change role add "$role" || return
  set_permissions "$1" "$role" || return
  has "$users" "$1" || change user add "$1" --no-password || return
  granted=$(ask user get "$1" -w json) || return
  [[ $granted == *"\"$role\""* ]] || change user grant-role "$1" "$role" || return
  while read -r old; do
    owner_of "$old" && [ "$owner" = "$1" ] && [ "$old" != "$role" ] || continue
    change role delete "$old" || return
  done <<<"$roles"
}

# The user goes first, because only the role shows that it is the chart's.
withdraw() {
  ! has "$(ask user list || echo "$2")" "$2" || change user delete "$2" || return
  change role delete "$1"
}

# A client that fails does not hold up the others.
set_clients() {
  local role user code=0
  users=$(ask user list) && roles=$(ask role list) || return
  while read -r role; do
    owner_of "$role" && [ -z "${role_of[$owner]:-}" ] || continue
    withdraw "$role" "$owner" || code=1
  done <<<"$roles"
  for user in "${!role_of[@]}"; do set_client "$user" || code=1; done
  return $code
}

set_limits() {
  local options=()
  while (($#)); do
    if [ "$1" = option ]; then
      options+=("$2")
    else
      change rule limit "${options[@]}" -- "$2" || return
      options=()
    fi
    shift 2
  done
}

trap exit TERM
checked=
while true; do
  # The status has a revision, which every change of a user or role raises. The limits come last,
  # because they need every member, and a revocation must not wait for that.
  if status=$(ask auth status) && { [ "$status" = "$checked" ] || set_clients; } &&
    checked=$status && set_limits "$@"; then
    set --
    [ -e "$ready" ] || echo "the users, roles and limits are those of the values"
    touch "$ready"
  else
    rm -f "$ready"
  fi
  sleep 5 &>/dev/null &
  wait $!
done
