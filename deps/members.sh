# Starts and stops three members on this machine, for `./dev up` and the archive's `cluster`, which
# source this file. Their data, logs and process ids are in .cluster/ in the current directory.
# shellcheck shell=sh disable=SC2034

CLUSTER=.cluster
# These are the ports of etcd's own examples. Each peer port is one above the client port.
ENDPOINTS=127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379
client_port() { if [ "$1" = 1 ]; then echo 2379; else echo $(($1 * 10000 + 2379)); fi; }
peer_port() { echo $(($(client_port "$1") + 1)); }

# In a container, nothing may collect a process whose threads have all ended. After a reboot,
# another program may have its id.
is_live_member() {
  grep -qs holdfastd "/proc/$1/comm" &&
    grep -qsE '^State:.[^Z]|^Threads:.([2-9]|1[0-9])' "/proc/$1/status"
}

# Also sets `pid`.
member_runs() { pid=$(cat "$CLUSTER/node$1.pid" 2>/dev/null) && is_live_member "$pid"; }

port_is_taken() {
  grep -qsE "^ *[0-9]+: (0100007F|0+):$(printf %04X "$1") 0+:0000 0A" /proc/net/tcp /proc/net/tcp6
}

# start_members HOLDFASTD: starts those that do not run, and does not wait for them.
start_members() {
  peers=""
  for i in 1 2 3; do
    peers="${peers:+$peers,}node$i=http://127.0.0.1:$(peer_port $i)"
    member_runs $i && continue
    # Otherwise the caller would take another store's answers for those of its own members.
    for port in "$(client_port $i)" "$(peer_port $i)"; do
      if port_is_taken "$port"; then
        echo "another program listens on port $port; stop it first" >&2
        return 1
      fi
    done
  done
  mkdir -p "$CLUSTER"
  for i in 1 2 3; do
    if member_runs $i; then
      echo "node$i runs already (pid $pid)"
      continue
    fi
    setsid "$1" --name "node$i" --data-dir "$CLUSTER/node$i" \
      --listen-client-urls "http://127.0.0.1:$(client_port $i)" \
      --advertise-client-urls "http://127.0.0.1:$(client_port $i)" \
      --listen-peer-urls "http://127.0.0.1:$(peer_port $i)" \
      --initial-advertise-peer-urls "http://127.0.0.1:$(peer_port $i)" \
      --initial-cluster "$peers" --initial-cluster-state new --initial-cluster-token dev-up \
      >"$CLUSTER/node$i.log" 2>&1 </dev/null &
    echo $! >"$CLUSTER/node$i.pid"
  done
}

# stop_members [--wipe]
stop_members() {
  for i in 1 2 3; do
    if member_runs $i; then
      kill "$pid"
      while is_live_member "$pid"; do sleep 0.1; done
      echo "stopped node$i (pid $pid)"
    fi
    rm -f "$CLUSTER/node$i.pid"
  done
  [ "${1:-}" != --wipe ] || rm -rf "$CLUSTER"
}
