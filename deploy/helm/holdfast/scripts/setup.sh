#!/bin/bash
# setup.sh WORK_DIR [SUFFIX CA COMMON_NAME HOSTS_IN_JSON]...
# Keeps what no rendering of the chart can know (decision 038). It creates the Secrets that are
# missing or outdated, once, and records that the cluster exists. WORK_DIR/ready exists while both
# are done. templates/setup.yaml sets the variables.
set -u -o pipefail
export LC_ALL=C
umask 077
cd "$1" || exit
shift
account=/var/run/secrets/kubernetes.io/serviceaccount

# request METHOD PATH [JSON]. Sets `object` to the response, which is empty if a GET finds nothing.
# The image has no curl.
request() {
  local host=$KUBERNETES_SERVICE_HOST check=(-verify_hostname) type=json json=${3:-} response status
  [[ $host == *[a-z]* ]] || check=(-noservername -verify_ip)
  [ "$1" != PATCH ] || type=merge-patch+json
  response=$(printf '%s\r\n' "$1 $2 HTTP/1.0" "Host: $host" "Content-Type: application/$type" \
    "Authorization: Bearer $(<$account/token)" "Content-Length: ${#json}" "" |
    cat - <(printf %s "$json") |
    timeout 30 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile $account/ca.crt \
      "${check[@]}" "$host" -connect "$host:$KUBERNETES_SERVICE_PORT") ||
    { echo "no response from the API server at $host" >&2; return 1; }
  status=${response:9:3} object=${response#*$'\r\n\r\n'}
  case "$1 $status" in
    *" 2"??) ;;
    "GET 404") object= ;;
    *) echo "$1 $2 failed with $status: $object" >&2; return 1 ;;
  esac
}

# get KIND SUFFIX [NAMESPACE]
get() { request GET "/api/v1/namespaces/${3:-$NAMESPACE}/$1/$NAME-$2"; }
# field NAME. Prints the first text of that name in `object`.
field() { [[ $object =~ \""$1"\":\"([^\"]*)\" ]] && printf %s "${BASH_REMATCH[1]}"; }

# put KIND SUFFIX METADATA FIELDS [NAMESPACE], directly after `get`. It fails if somebody else has
# created the object since.
put() {
  local path=/api/v1/namespaces/${5:-$NAMESPACE}/$1 method=POST
  [ -z "$object" ] || path+=/$NAME-$2 method=PATCH
  request $method "$path" "{\"metadata\":{\"name\":\"$NAME-$2\"$3},$4}" &&
    echo "wrote $1/$NAME-$2 in ${5:-$NAMESPACE}"
}

# data_of KEY FILE...
data_of() {
  local data=
  while (($#)); do
    data+=",\"$1\":\"$(base64 -w0 "$2")\"" || return
    shift 2
  done
  echo "\"type\":\"kubernetes.io/tls\",\"data\":{${data#,}}"
}

# unpack STEM. Writes the certificate and the key in `object` to files.
unpack() { field tls.crt | base64 -d >"$1.crt" && field tls.key | base64 -d >"$1.key"; }

# issue STEM COMMON_NAME DAYS OPTION...
issue() {
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key" &&
    openssl req -x509 -config /dev/null -key "$1.key" -subj "/CN=$2" -days "$3" -out "$1.crt" \
      "${@:4}"
}

set_password() {
  local password
  get secrets root-password || return
  [ -z "$object" ] || return 0
  password=$(openssl rand -hex 16) &&
    put secrets root-password "" "\"stringData\":{\"password\":\"$password\"}"
}

# set_ca KIND. A CA is never replaced, nor created once the members trust another.
set_ca() {
  local data
  get secrets "ca-$1" || return
  [ -z "$object" ] || { unpack "ca-$1"; return; }
  get secrets peer || return
  if [ -n "$object" ]; then
    echo "the Secret $NAME-ca-$1 is missing: put it back, because the members trust it" >&2
    return 1
  fi
  issue "ca-$1" "$NAME-ca-$1" 3650 -addext basicConstraints=critical,CA:TRUE \
    -addext keyUsage=critical,keyCertSign,cRLSign &&
    data=$(data_of tls.crt "ca-$1.crt" tls.key "ca-$1.key") && put secrets "ca-$1" "" "$data"
}

# set_certificate SUFFIX CA COMMON_NAME HOSTS_IN_JSON. An annotation has the digest of all that the
# certificate was made from, in the form that the chart of 1.0.0 has stored too.
set_certificate() {
  local ca=ca-$2 inputs names data
  inputs=$(printf '[{"ca":"%s","cn":"%s","hosts":%s},"%s",%s]' "$2" "$3" "$4" \
    "$(sed -z 's/\n/\\n/g' "$ca.crt")" "$SERIAL" | sha256sum | cut -c-64) || return
  names=$(echo "$4" | sed -E 's/^(\[\]|null)$//; s/"([^"]*)"/DNS:\1/g; s/[][]//g')
  get secrets "$1" || return
  [ "$(field holdfast/inputs)" != "$inputs" ] || { unpack "$1"; return; }
  issue "$1" "$3" "$DAYS" -CA "$ca.crt" -CAkey "$ca.key" ${names:+-addext "subjectAltName=$names"} \
    -addext basicConstraints=critical,CA:FALSE -addext keyUsage=critical,digitalSignature \
    -addext extendedKeyUsage=serverAuth,clientAuth &&
    data=$(data_of ca.crt "$ca.crt" tls.crt "$1.crt" tls.key "$1.key") &&
    put secrets "$1" ",\"annotations\":{\"holdfast/inputs\":\"$inputs\"}" "$data"
}

copy_to_agents() {
  local data
  get secrets client-agent "$AGENT_NAMESPACE" || return
  [ "$(field tls.crt)" != "$(base64 -w0 client-agent.crt)" ] || return 0
  data=$(data_of ca.crt ca-client.crt tls.crt client-agent.crt tls.key client-agent.key) &&
    put secrets client-agent "" "$data" "$AGENT_NAMESPACE"
}

set_secrets() {
  set_password && set_ca client && set_ca member || return
  while (($#)); do
    set_certificate "${@:1:4}" || return
    shift 4
  done
  [ -z "$AGENT_NAMESPACE" ] || copy_to_agents
}

# Sets `state`, which the members take as --initial-cluster-state. The record outlasts an uninstall,
# and the object that it names does not. So a new installation may start an empty cluster, but the
# members allow that only if none of them has a volume with data.
set_record() {
  local installation count members recorded data
  get configmaps member-count && installation=$(field uid) && count=$(field count) || return
  request GET "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME" || return
  members=$object
  get configmaps record || return
  recorded=$(field installation) || recorded=$installation
  [ "$recorded" = "$installation" ] && state=$(field state) || state=new
  [[ $members != *'"readyReplicas":'[1-9]* ]] || state=existing
  state=${STATE:-$state}
  printf -v data '"data":{"clients":"%s","count":"%s","installation":"%s","state":"%s"}' \
    "$CLIENTS" "$count" "$installation" "$state"
  [[ $object == *"$data"* ]] || put configmaps record "" "$data"
}

trap exit TERM
while :; do
  # Neither waits for the other, because the members need the record even with your own Secrets.
  (($# == 0)) || ! set_secrets "$@" || set --
  rm -f ./*.key
  if set_record && (($# == 0)) && [[ $state == existing || -n $STATE ]]; then
    touch ready
    sleep 60 &
  else
    rm -f ready
    sleep 2 &
  fi
  wait $!
done
