"""Processes, threads and polling. The kernel ends every process when the test's PID 1 exits."""

import os
import subprocess
import threading
import time
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

Json = Any
Arguments = Sequence[str | Path]
T = TypeVar("T")

PROJECT_ROOT = Path(__file__).resolve().parents[2]
POLL_SECONDS = 0.5
TIMEOUT_SECONDS = 600


class CommandError(OSError):
    """A program exited with an error."""


def run(*arguments: str | Path, stdin: str = "") -> str:
    """Runs a program that must succeed, and returns its standard output."""
    result = subprocess.run(arguments, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        output = result.stdout + result.stderr
        raise CommandError(f"{arguments[0]} exited with {result.returncode}: {output}")
    return result.stdout


def spawn(log: Path, arguments: Arguments, **variables: str) -> subprocess.Popen[bytes]:
    """Starts a program in the directory of its log."""
    with log.open("ab") as output:
        return subprocess.Popen(
            arguments,
            cwd=log.parent,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )


def start_thread(body: Callable[[], None]) -> threading.Thread:
    """Starts a thread whose failure fails the test."""

    def supervise() -> None:
        try:
            body()
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            os._exit(1)

    thread = threading.Thread(target=supervise, daemon=True)
    thread.start()
    return thread


def announce(step: str) -> None:
    print(time.strftime("%T"), step, flush=True)


def wait_for(description: str, attempt: Callable[[], T | None]) -> T:
    """Polls until `attempt` returns a true value. I/O errors and failed assertions are retried."""
    announce(f"waiting for {description}")
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            if result := attempt():
                return result
            cause = repr(result)
        except (OSError, AssertionError) as error:
            cause = repr(error)
        assert time.monotonic() < deadline, f"timed out waiting for {description}: {cause}"
        time.sleep(POLL_SECONDS)


def assert_equal(actual: object, expected: object) -> bool:
    """Returns `True`, so that `wait_for` can poll it and report the last difference."""
    assert actual == expected, f"expected {expected!r}, got {actual!r}"
    return True
