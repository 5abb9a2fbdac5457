"""The summary at the end of a run."""

from .execution import Result
from .paths import SKIPPED


def report(results: list[Result], remembered: list[str], left_out: list[str], minutes: float) -> None:
    # CI may keep only the end of a long log, so the failures are repeated here.
    for result in results:
        if result.output and len(results) > 1:
            print(f"\n=== last output of the failed stage {result.name}\n{result.output[-4000:]}")
    for line in SKIPPED.read_text().splitlines() if SKIPPED.exists() else []:
        print(f"skipped: {line}")
    print("\nstage             seconds    CPU  tests")
    for result in results:
        outcome = "ok" if result.failure is None else f"FAILED: {result.failure}"
        print(f"{result.name:<16} {result.seconds:8.0f} {result.cpu_seconds:6.0f} {result.passed:6}  {outcome}")
    if remembered:
        print(f"\npassed earlier with the same inputs: {', '.join(remembered)}")
    if left_out:
        print(f"\nleft out: {', '.join(left_out)}")
    failed = [result.name for result in results if result.failure]
    print(f"\n{sum(result.passed for result in results)} tests passed in {minutes:.1f} minutes; "
          f"{'failed: ' + ', '.join(failed) if failed else 'no stage failed'}", flush=True)
