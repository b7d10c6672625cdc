"""Runs a flow in which one task needs a retry, and reads back what the server has recorded."""

import time

from prefect import flow, get_client, task
from prefect.runtime import task_run

RECORDING_SECONDS_MAX = 120


@task(retries=1)
def square(number: int) -> int:
    if number == 2 and task_run.run_count == 1:
        raise RuntimeError("the first attempt fails")
    return number * number


@flow
def sum_of_squares(count: int) -> int:
    return sum(square(number) for number in range(1, count + 1))


state = sum_of_squares(3, return_state=True)
assert state.result() == 14, state

with get_client(sync_client=True) as client:
    (run,) = client.read_flow_runs()
    assert run.state.is_completed() and run.parameters == {"count": 3}, run
    # The server records task runs from events, some seconds later.
    deadline = time.monotonic() + RECORDING_SECONDS_MAX
    while (
        found := sorted((each.state_name, each.run_count) for each in client.read_task_runs())
    ) != [("Completed", 1), ("Completed", 1), ("Completed", 2)]:
        assert time.monotonic() < deadline, found
        time.sleep(0.5)
