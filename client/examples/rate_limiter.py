#!/usr/bin/env python3
"""An asyncio service whose typed limit follows the store, and never takes an invalid value.

    rate_limiter.py 127.0.0.1:2379 /config/edge/limits

The key holds JSON such as {"rps": 200}.
"""

import asyncio
import dataclasses
import json
import sys

import holdfast
from holdfast.aio import AsyncClient


@dataclasses.dataclass(frozen=True)
class Limits:
    rps: int


def parse_limits(data: bytes) -> Limits:
    limits = Limits(**json.loads(data))
    if limits.rps <= 0:
        raise ValueError("rps must be positive")
    return limits


def report(prefix: str, revision: int, why: str) -> None:
    print(f"rejected revision {revision} of {prefix}: {why}", flush=True)


async def serve(endpoints: str, key: str) -> None:
    prefix = key[:key.rindex("/") + 1]
    async with await AsyncClient.open(endpoints=endpoints.split(","), prefixes=[{"prefix": prefix}],
                                      on_rejected=report) as client:
        limits = await client.live(key, parse_limits, default=Limits(rps=100))
        async for update in client.watch(key):
            print(f"revision {update.revision}: {limits.value.rps} requests a second", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    try:
        asyncio.run(serve(*sys.argv[1:]))
    except holdfast.Error as error:
        sys.exit(f"{error.code}: {error}")
    except KeyboardInterrupt:
        pass
