"""The seed of a test's random choices. Importing it prints it, so that any run can be repeated."""

import os
import sys

SEED = int(os.environ.get("HOLDFAST_SEED") or 1)

print(f"HOLDFAST_SEED={SEED}", file=sys.stderr)
