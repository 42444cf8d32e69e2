# shellcheck shell=bash
# Hidden checks that are too long to stand in their pages. A hidden step sources this file in the
# lab's shell, so the checks see the page's variables and functions. Each runs in a subshell that
# stops at the first failure, and traces its commands for the report.

# README.md
check_readme_program() (
  set -ex
  holdfastctl put /config/pool-size 200
  printf '%s\n' '#include <iostream>' '#include "holdfast/client.h"' 'absl::Status Run() {' \
    '#include "body.cc"' 'return {}; }' 'int main() { return Run().ok() ? 0 : 1; }' >main.cc
  g++ -std=c++20 main.cc -o main $(pkg-config --cflags --libs holdfast++)
  ./main | grep '^200 '
)

# docs/run/production.md
check_backup() (
  set -ex
  holdfastctl put /first-key 1
  systemctl start holdfast-backup@root.service
  holdfastctl backup verify ~/prod-backup
  ls ~/prod-backup/*-inc-*
)

check_edge() (
  set -ex
  . ~/prod/clients/edge/env
  holdfastctl get /config/pool-size | grep -x 200
  exits_with 5 holdfastctl put /config/pool-size 0
)

# docs/use/service.md
check_before_outage() (
  set -ex
  eventually prints 'pool of 200' shop / --oauth2-bearer "$key"
  prints 409 shop /sign-up -d 'name=ann&password=another'
  prints 401 shop /login -d 'name=ann&password=another'
  prints 401 shop /create-key -X POST --oauth2-bearer "$key"
  holdfastctl doctor
  # Repeating the command would warn of a prefix that the site agents lack.
  [ -z "$(holdfastctl service add ~/prod site --read /config/ 2>&1 >/dev/null)" ]

  sed -i s/listen/listne/ config/nginx/nginx.conf
  exits_with 6 holdfastctl apply /config/ config --prune --yes
  grep listen /etc/nginx/nginx.conf
  eventually doctor_finds 'new machine of nginx would not start'
  sed -i 's/listne/listen/; s/hello/changed/' config/nginx/nginx.conf
  holdfastctl apply /config/ config --prune --yes
  eventually prints changed curl -s 127.0.0.1:8000
  # The shop has this port, so nginx passes its check and then fails to reload.
  sed -i s/:8000/:8080/ config/nginx/nginx.conf
  holdfastctl apply /config/ config --prune --yes
  eventually doctor_finds 'the reload command'
  sed -i s/:8080/:8000/ config/nginx/nginx.conf
  holdfastctl apply /config/ config --prune --yes
  eventually holdfastctl doctor
)

check_after_outage() (
  set -ex
  members stop
  prints 503 curl -s 127.0.0.1:8080/sign-up -d 'name=bob&password=battery staple'
  # Each service starts as on a new machine, from a site agent.
  systemctl stop holdfast-agent holdfast-agent@nginx
  rm -r /var/lib/holdfast-agent{,-nginx}/* /etc/nginx
  systemctl start holdfast-agent holdfast-agent@nginx
  eventually prints '^200$' node edge.mjs
  grep changed /etc/nginx/nginx.conf
  HOLDFAST_CACHE_DIR=$(mktemp -d) python3 -m gunicorn --workers 2 --bind 127.0.0.1:8081 shop:app &
  eventually prints 'pool of 200' curl -s 127.0.0.1:8081 --oauth2-bearer "$key"
  kill $!
  wait
  # Without the site agents too, the shop starts from its disk cache.
  for host in b c; do ssh $host systemctl stop holdfast-site-agent; done
  python3 -c 'import shop; shop.accounts.check_password("ann", "correct horse")'
  for host in b c; do ssh $host systemctl start holdfast-site-agent; done
  members start

  eventually prints removed shop /remove-key -d "id=${key%.*}" --oauth2-bearer "$session"
  eventually prints 401 shop / --oauth2-bearer "$key"
  holdfastctl accounts disable ann
  eventually prints 401 shop / --oauth2-bearer "$session"
  for name in accounts/{signers/x,removed/kept,removed/signers/x} accounts-signing/x; do
    exits_with 5 holdfastctl --service-dir shop put "/$name" x
  done
  holdfastctl --service-dir shop accounts key ann
  holdfastctl --service-dir shop accounts remove ann
)

# docs/use/service-in-nodejs.md
create_shop() (
  set -ex
  holdfastctl service add ~/prod shop --read /config/shop/ --manage-accounts /accounts/ \
    --read /accounts-signing/
  holdfastctl accounts signer
  holdfastctl put /config/shop/pool-size 200
)

check_node_shop() (
  set -ex
  prints 409 shop /sign-up -d 'name=bob&password=another'
  session=$(shop /password -d 'name=bob&password=battery staple&new_password=second')
  prints 401 shop /login -d 'name=bob&password=battery staple'
  key=$(shop /create-key -X POST --oauth2-bearer "$session")
  prints 401 shop /create-key -X POST --oauth2-bearer "$key"
  old=$(shop /create-key -X POST --oauth2-bearer "$session")
  prints removed shop /remove-key -d "id=${old%.*}" --oauth2-bearer "$session"
  members stop
  systemctl restart holdfast-agent
  eventually prints 'bob <bob@example.com> has a pool of 200' shop / --oauth2-bearer "$key"
  prints 'pool of 200' shop / --oauth2-bearer "$(shop /login -d 'name=bob&password=second')"
  prints 401 shop / --oauth2-bearer "$old"
  prints 503 shop /sign-up -d 'name=cat&password=in vain'
  prints 503 shop /password -d 'name=bob&password=second&new_password=third'
)

# prints PATTERN COMMAND...
prints() { "${@:2}" | grep -e "$1"; }

# doctor_finds PATTERN
doctor_finds() { prints "$1" exits_with 1 holdfastctl doctor; }

# exits_with CODE COMMAND...
exits_with() {
  local code=0
  "${@:2}" || code=$?
  [ "$code" = "$1" ]
}

# members start|stop
members() { for host in a b c; do ssh $host systemctl "$1" holdfastd; done; }
