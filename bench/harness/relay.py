"""A TCP relay that makes a node look slow to the other nodes."""

import asyncio
import functools
import socket
import statistics
import threading
import time
from collections.abc import Callable

from harness.machine import has_connection
from harness.processes import wait_until
from harness.servers import HOST, free_port


class Relay:
    """Forwards `port` to `target`. It holds the answers back for `delay_seconds`, and the calls for
    `call_delay_seconds`, except on the connections of the processes in `neighbours`.
    """

    def __init__(self) -> None:
        self.port, self.target, self.delay_seconds = free_port(), free_port(), 0.0
        self.call_delay_seconds = 0.0
        self.neighbours: list[int] = []
        self.is_listening = threading.Event()
        threading.Thread(target=lambda: asyncio.run(self._serve()), daemon=True).start()

    async def _serve(self) -> None:
        server = await asyncio.start_server(self._connect, HOST, self.port)
        self.is_listening.set()
        await server.serve_forever()

    async def _connect(self, calls: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        source = caller.get_extra_info("peername")[1]
        # A process is named a neighbour only after it has started, and perhaps connected.
        is_far = functools.cache(
            lambda: not any(has_connection(pid, source, self.port) for pid in self.neighbours)
        )

        def own(seconds: float) -> float:
            return seconds if seconds and is_far() else 0

        try:
            answers, node = await asyncio.open_connection(HOST, self.target)
            await asyncio.gather(
                _copy(calls, node, lambda: own(self.call_delay_seconds)),
                _copy(answers, caller, lambda: own(self.delay_seconds)),
            )
        except OSError:
            caller.close()


def round_trip_seconds(delay_seconds: float, count: int = 25) -> float:
    """What a byte and its echo take through a relay, whose timer is a little late."""
    relay, times = Relay(), []
    relay.delay_seconds = delay_seconds
    with socket.create_server((HOST, relay.target)) as server:
        wait_until("a relay", relay.is_listening.is_set)
        with socket.create_connection((HOST, relay.port)) as caller, server.accept()[0] as called:
            for _ in range(count):
                began = time.perf_counter()
                caller.send(b"?")
                called.send(called.recv(1))
                caller.recv(1)
                times.append(time.perf_counter() - began)
    return statistics.median(times)


async def _copy(
    source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay_seconds: Callable[[], float]
) -> None:
    def write(piece: bytes) -> None:
        if not sink.is_closing():
            sink.write(piece)

    loop = asyncio.get_running_loop()
    while piece := await source.read(1 << 16):
        loop.call_later(delay_seconds(), write, piece)
    loop.call_later(delay_seconds(), sink.close)
