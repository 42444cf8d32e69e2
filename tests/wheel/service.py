"""The service of wheel_test.py. For each line of input, it prints a value and where it is from.

service.py ENDPOINTS CA_FILE CACHE_DIRECTORY
"""

import sys

import holdfast

endpoints, ca_file, cache = sys.argv[1:]
with holdfast.Client(endpoints=endpoints.split(","), tls={"ca_file": ca_file}, disk_dir=cache,
                     prefixes=[{"prefix": "/config/", "policy": "latest"}]) as client:
    mirror = client.mirror("/config/")
    for line in sys.stdin:
        if value := line.strip():
            mirror.wait_for(client.put("/config/pool-size", value).token, 60)
        read = mirror.get("/config/pool-size")
        print(read.value.decode(), read.freshness(), flush=True)
