"""Tests of the standard steps against real programs and servers. `check.py` runs them."""

import sys
from pathlib import Path

# The harness builds on the walkthroughs' terminal, and on the PostgreSQL server of the SDK's tests.
sys.path[:0] = [str(Path(__file__).resolve().parents[2] / path) for path in ("tests/walkthroughs", "sdk/python/tools")]
