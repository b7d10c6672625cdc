"""The servers under test, and the databases that programs get on them."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import secrets
import shlex
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

import installation
from processes import Failure, free_port, run, started, temporary_folder

POSTGRES_BIN = Path(os.environ.get("POSTGRES_BIN") or "/usr/lib/postgresql/15/bin")
LOOPBACK = "127.0.0.1"
NODES = 3


@dataclass(frozen=True)
class Database:
    """A database on a server that is reached over TCP. `server` is the name that reports use."""

    server: str
    port: int
    host: str = LOOPBACK
    user: str = "postgres"
    password: str = ""
    name: str = "postgres"

    def url(self, scheme: str = "postgresql") -> str:
        login = quote(self.user, safe="") + (
            f":{quote(self.password, safe='')}" if self.password else ""
        )
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{scheme}://{login}@{host}:{self.port}/{self.name}"

    def variables(self) -> dict[str, str]:
        """The environment variables that lead a client here."""
        password = {"PGPASSWORD": self.password} if self.password else {}
        return {
            "PGHOST": self.host,
            "PGPORT": str(self.port),
            "PGUSER": self.user,
            "PGDATABASE": self.name,
            "DATABASE_URL": self.url(),
            **password,
        }

    def sql(self, statement: str) -> list[str]:
        """Returns the rows, each with `|` between its columns."""
        command = [POSTGRES_BIN / "psql", "-XAtqw", "-c", statement]
        return run(command, variables=self.variables()).splitlines()


@contextlib.contextmanager
def fresh_database(server: Database, options: str = "") -> Iterator[Database]:
    """An empty database. Dropped afterwards, with those that a program has named after it."""
    name = f"apps_{secrets.token_hex(6)}"
    server.sql(f"CREATE DATABASE {name} {options}")
    try:
        yield dataclasses.replace(server, name=name)
    finally:
        try:
            for made in server.sql(
                f"SELECT datname FROM pg_database WHERE strpos(datname, '{name}') > 0"
            ):
                server.sql(f'DROP DATABASE "{made}" WITH (FORCE)')
        except Failure as failure:
            print(f"{name} stays on {server.server}: {failure}", file=sys.stderr)


def newer_programs() -> Path:
    """Those of PostgreSQL 18 with pgvector."""
    for cache in Path("/var/cache/partita"), installation.CACHE.parent:
        if (folder := cache / "postgresql-18/bin").is_dir():
            return folder
    raise Failure("PostgreSQL 18 is missing: run `tests/install full`")


@contextlib.contextmanager
def postgresql(programs: Path) -> Iterator[Database]:
    """A throwaway PostgreSQL. It syncs its commits to disk, as Partita does."""
    with temporary_folder() as folder:
        owner: list[str] = []
        if os.geteuid() == 0:
            shutil.chown(folder, "postgres")
            owner = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        data, port = folder / "data", free_port()
        run(
            [
                *owner,
                programs / "initdb",
                "-D",
                data,
                "-A",
                "trust",
                "-U",
                "postgres",
                "--locale=C.UTF-8",
                "--encoding=UTF8",
                "--no-sync",
            ]
        )
        control = [*owner, programs / "pg_ctl", "-D", data, "-w"]
        options = f"-p {port} -c listen_addresses={LOOPBACK} -c unix_socket_directories="
        try:
            run([*control, "-l", folder / "log", "-o", options, "start"])
            yield Database("PostgreSQL", port)
        finally:
            if (data / "postmaster.pid").exists():
                run([*control, "-m", "immediate", "stop"])


@contextlib.contextmanager
def partita(binary: Path, postgres_version: int | None = None) -> Iterator[Database]:
    """The first node of a throwaway cluster in which every node has a copy of all data."""
    with temporary_folder() as folder, contextlib.ExitStack() as stack:
        addresses = [f"{LOOPBACK}:{free_port()}" for _ in range(NODES)]
        ports = [free_port() for _ in range(NODES)]
        for number, (address, port) in enumerate(zip(addresses, ports, strict=True)):
            command = [
                binary,
                "node",
                "--data",
                folder / f"node{number}",
                "--rpc",
                address,
                "--listen",
                f"{LOOPBACK}:{port}",
                "--socket-dir",
                "",
            ]
            join = ["--join", addresses[0]] if number else []
            node = stack.enter_context(started([*command, *join], folder / f"node{number}.log"))
            node.wait_until(
                f"node {number + 1} of Partita", lambda node=node: "is ready" in node.output()
            )
        server = Database("Partita", ports[0])
        if server.sql("SELECT partita.wait_healthy('60s')") != ["t"]:
            raise Failure(
                "the cluster is not healthy:\n"
                + "\n".join(server.sql("SELECT * FROM partita.health"))
            )
        if postgres_version:
            server.sql(f"ALTER SYSTEM SET partita.postgres_version = {postgres_version}")
        yield server


def running_partita(dsn: str) -> Database:
    """The server that a URL or libpq's `key=value` notation names. It must give one host and one
    port.
    """
    if "://" in dsn:
        url = urlsplit(dsn)
        parts = {
            "host": url.hostname,
            "port": url.port,
            "user": url.username,
            "password": url.password,
            "dbname": url.path[1:],
        }
        given = {key: unquote(str(value)) for key, value in parts.items() if value}
    else:
        given = {key: value for key, _, value in (word.partition("=") for word in shlex.split(dsn))}
    if "host" not in given or not given.get("port", "").isdigit():
        raise Failure("the DSN must give one host and one port")
    user, password = given.get("user", "postgres"), given.get("password", "")
    server = Database(
        "Partita",
        int(given["port"]),
        given["host"],
        user,
        password,
        given.get("dbname", "postgres"),
    )
    server.sql("SELECT 1")
    return server
