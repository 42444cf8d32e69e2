#!/bin/bash
# The readiness probe, and so what the disruption budget counts: a member is ready if it is a voter
# that follows a leader. Pods of earlier charts run this file too. The image has no curl.
exec timeout 5 bash -c 'exec 3<>/dev/tcp/127.0.0.1/2381 &&
  printf "GET /readyz HTTP/1.0\r\n\r\n" >&3 && read -r _ status _ <&3 && [ "$status" = 200 ]'
