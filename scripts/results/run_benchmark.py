"""Runs a benchmark script so that its exit status tells a failure from a missed target.

The benchmarks exit with status 1 after a miss. Python gives the same status to an uncaught exception
and to an exit with a message, after which the benchmark's table is incomplete.
"""

import runpy
import sys
import traceback
from pathlib import Path

FAILED = 3


def main() -> None:
    del sys.argv[0]
    script = Path(sys.argv[0]).resolve()
    sys.path[0] = str(script.parent)
    try:
        runpy.run_path(str(script), run_name="__main__")
    except SystemExit as ending:
        if not isinstance(ending.code, str):
            raise
        print(ending.code, file=sys.stderr)
        sys.exit(FAILED)
    except Exception:  # noqa: BLE001 - every failure gets the same status
        traceback.print_exc()
        sys.exit(FAILED)


if __name__ == "__main__":
    main()
