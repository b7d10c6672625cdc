"""The latency of one role's short transactions while other clients saturate the server."""

import contextlib
import re
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from harness import cgroup, partita, postgres
from harness.part import Bench, Kind, Part
from harness.partita import ONE_PROCESS, THREE_NODES, Deployment, Partita
from harness.pgbench import Load
from harness.servers import Server, await_quiet, free_port, load
from harness.summary import percentile
from workloads import floods
from workloads.floods import Flood

from parts.monitoring import request

DEPLOYMENTS = [ONE_PROCESS, THREE_NODES]
MEMORY_MB = 1024
ROWS = 500_000
TRANSACTIONS_PER_SECOND = 100
RECOVERY_SECONDS = 5
CONNECTIONS = "many connections"
CONNECTION_COUNTS = [8, 32, 128, 512, 2000]
HEADER = [
    *("meanwhile", "p99 at rest (ms)", "meanwhile (ms)", "after (ms)"),
    *("flood alone (1/s)", "its share", "errors", "new leaders"),
]


@dataclass(frozen=True)
class Subject:
    """A server, and the ports of its nodes' metrics. PostgreSQL has none."""

    server: Server
    http_ports: Sequence[int] = ()

    def terms(self) -> int:
        """How often one of its nodes has become the leader of a group."""
        metrics = b"".join(request(port, "/metrics") for port in self.http_ports).decode()
        return sum(map(int, re.findall(r"^partita_raft_terms_total\S* (\d+)", metrics, re.M)))


def name_on(deployment: Deployment, name: str) -> str:
    return f"{deployment.name}: {name}"


@contextlib.contextmanager
def limited_partita(bench: Bench, deployment: Deployment) -> Iterator[Subject]:
    """Each process has a memory cgroup of its own."""
    with contextlib.ExitStack() as stack:
        entrances = [
            stack.enter_context(cgroup.limited(str(number), MEMORY_MB))
            for number in range(len(deployment.roles))
        ]
        server = stack.enter_context(partita.start(bench.binary, replace(deployment, roles=[])))
        ports = [free_port() for _ in deployment.roles]
        for role, entrance, port in zip(deployment.roles, entrances, ports, strict=True):
            with entrance():
                server.add(role, "--http", str(port))
        server.await_health()
        yield Subject(server, ports)


@contextlib.contextmanager
def limited_postgres() -> Iterator[Subject]:
    start = postgres.start(settings=[f"--shared_buffers={MEMORY_MB // 4}MB"])
    with cgroup.limited("0", MEMORY_MB) as entrance, cgroup.started(entrance, start) as server:
        yield Subject(server)


def p99_ms(bench: Bench, server: Server) -> float:
    times = floods.SHORT.latencies_ms(server, bench.seconds, TRANSACTIONS_PER_SECOND)
    return percentile(times, 99)


def flood_cells(bench: Bench, subject: Subject, flood: Flood) -> list[str | float]:
    """Runs the short transactions, the flood, both together, and the short transactions again."""
    server = subject.server

    def reset() -> None:
        server.sql(flood.reset)
        await_quiet([server], window_seconds=1, limit_seconds=60)

    reset()
    terms = subject.terms()
    at_rest = p99_ms(bench, server)
    alone, errors_alone = flood.clients.run_despite_errors(server, bench.seconds)
    reset()
    with ThreadPoolExecutor() as pool:
        flooding = pool.submit(flood.clients.run_despite_errors, server, bench.seconds)
        meanwhile = p99_ms(bench, server)
        beside, errors = flooding.result()
    time.sleep(RECOVERY_SECONDS)
    after = p99_ms(bench, server)
    share = beside.rate / alone.rate if alone.count else ""
    new_leaders = subject.terms() - terms
    return [at_rest, meanwhile, after, alone.rate, share, errors_alone + errors, new_leaders]


def measure_floods(bench: Bench, name: str, subject: Subject, wanted: Sequence[Flood]) -> None:
    load([subject.server], lambda server: floods.create(server, bench.scaled(ROWS)))
    caption = f"{name}: {TRANSACTIONS_PER_SECOND} short transactions a second."
    with bench.table(caption, *HEADER) as table:
        for flood in wanted:
            if isinstance(subject.server, Partita) or flood.runs_on_postgres:
                with bench.attempt(table, flood.name):
                    table.add(flood.name, *flood_cells(bench, subject, flood))


def measure_connections(bench: Bench, deployment: Deployment, server: Server) -> None:
    caption = f"{deployment.name}: short transactions without a pause."
    with bench.table(caption, "connections", "1/s", "share of the highest") as table:
        with bench.attempt(table, CONNECTIONS):
            clients = [replace(floods.SHORT, clients=count) for count in CONNECTION_COUNTS]
            rates = [rate_when_quiet(bench, server, each) for each in clients]
            for count, rate in zip(CONNECTION_COUNTS, rates, strict=True):
                table.add(f"{count:,}", rate, rate / max(rates))


def rate_when_quiet(bench: Bench, server: Server, clients: Load) -> float:
    await_quiet([server])
    return clients.run(server, bench.seconds).rate


def measure(bench: Bench) -> None:
    for deployment in DEPLOYMENTS:
        wanted = [
            flood
            for flood in floods.floods(nodes=len(deployment.roles))
            if bench.wants(name_on(deployment, flood.name))
        ]
        wants_connections = bench.wants(name_on(deployment, CONNECTIONS))
        if wanted or wants_connections:
            with limited_partita(bench, deployment) as subject:
                measure_floods(bench, deployment.name, subject, wanted)
                if wants_connections:
                    measure_connections(bench, deployment, subject.server)
        if deployment is ONE_PROCESS and any(flood.runs_on_postgres for flood in wanted):
            with limited_postgres() as subject:
                measure_floods(bench, subject.server.name, subject, wanted)


OVERLOAD = Part(
    "overload",
    "p99 of short transactions beside heavy clients (needs a memory cgroup)",
    Kind.ALONE,
    [
        name_on(deployment, name)
        for deployment in DEPLOYMENTS
        for name in [*(flood.name for flood in floods.floods(nodes=1)), CONNECTIONS]
    ],
    measure,
    rounds=1,
    seconds=10,
)
