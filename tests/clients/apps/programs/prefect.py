"""Prefect: a flow with tasks runs against a local server, whose background services must meet no
error of the database. Analytics are off.
"""

import re

from processes import Failure, free_port, started, tail
from programs.program import PythonProgram
from programs.web import Client
from servers import LOOPBACK

DATABASE_ERROR = re.compile(
    r"^.*(?:sqlalchemy\.exc|asyncpg\.exceptions)\.\w+Error: .*$", re.MULTILINE
)


class Prefect(PythonProgram):
    name = "prefect"
    pins = ("prefect==3.10.0",)

    def prepare(self) -> None:
        self.variables |= {
            "PREFECT_HOME": str(self.folder / "state"),
            "PREFECT_SERVER_DATABASE_CONNECTION_URL": self.database.url("postgresql+asyncpg"),
            # The defaults are too short for a busy machine.
            "PREFECT_SERVER_DATABASE_TIMEOUT": "120",
            "PREFECT_SERVER_DATABASE_CONNECTION_TIMEOUT": "120",
            "PREFECT_SERVER_UI_ENABLED": "false",
            "PREFECT_SERVER_ANALYTICS_ENABLED": "false",
            "PREFECT_CLOUD_ENABLE_ORCHESTRATION_TELEMETRY": "false",
            "DO_NOT_TRACK": "1",
            "NO_PROXY": LOOPBACK,
            "no_proxy": LOOPBACK,
        }

    def migrate(self) -> None:
        self.run("prefect", "server", "database", "upgrade", "--yes")

    def work(self) -> None:
        port = free_port()
        self.variables["PREFECT_API_URL"] = f"http://{LOOPBACK}:{port}/api"
        command = [
            self.executable("prefect"),
            "server",
            "start",
            "--host",
            LOOPBACK,
            "--port",
            str(port),
        ]
        with started(
            command, self.folder / "server.log", folder=self.folder, variables=self.variables
        ) as server:
            server.wait_until("Prefect", lambda: Client(port).answers("/api/health"))
            try:
                self.run("python", "run_flow.py")
            except Failure as failure:
                raise Failure(
                    f"{failure}\nthe server's log:\n"
                    f"{database_errors(server.output()) or tail(server.output())}"
                ) from failure
            if errors := database_errors(server.output()):
                raise Failure(f"Prefect logged errors of the database:\n{errors}")


def database_errors(log: str) -> str:
    return tail("\n".join(dict.fromkeys(DATABASE_ERROR.findall(log))))
