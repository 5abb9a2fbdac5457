"""The summary at the end of a run."""

from .execution import Result
from .paths import SKIPPED


def report(results: list[Result], minutes: float) -> None:
    # CI may keep only the end of a long log, so the failures are repeated here.
    for result in results:
        if result.output and len(results) > 1:
            print(f"\n=== last output of the failed stage {result.name}\n{result.output}")
    for line in SKIPPED.read_text().splitlines() if SKIPPED.exists() else []:
        print(f"skipped: {line}")
    print("\nstage             seconds    CPU  tests")
    for result in results:
        outcome = "ok" if result.failure is None else f"FAILED: {result.failure}"
        print(f"{result.name:<16} {result.seconds:8.0f} {result.cpu_seconds:6.0f} {result.passed:6}  {outcome}")
    failed = [result.name for result in results if result.failure]
    print(f"\n{sum(result.passed for result in results)} tests passed in {minutes:.1f} minutes; "
          f"{'failed: ' + ', '.join(failed) if failed else 'all stages passed'}", flush=True)
