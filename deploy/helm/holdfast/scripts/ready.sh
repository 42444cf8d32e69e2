#!/bin/bash
# ready.sh MEMBER...: the readiness probe. A member is ready if it is part of a quorum. It is
# also ready if it serves stale reads and no other member does better, so that the Service keeps its
# endpoints in an outage.

# passes SECONDS HOST PATH. The image has no curl.
passes() {
  timeout "$1" bash -c 'exec 3<>"/dev/tcp/$0/2381" && printf "GET %s HTTP/1.0\r\n\r\n" "$1" >&3 &&
    read -r _ status _ <&3 && [ "$status" = 200 ]' "$2" "$3" 2>/dev/null
}

passes 3 127.0.0.1 /readyz && exit 0
if ! passes 2 127.0.0.1 '/readyz?exclude=linearizable_read'; then
  echo "this member serves no reads"
  exit 1
fi
better=$(for host; do passes 3 "$host" /readyz && echo "$host" & done; wait)
if [ -n "$better" ]; then
  echo "this member is not in the quorum of $better"
  exit 1
fi
