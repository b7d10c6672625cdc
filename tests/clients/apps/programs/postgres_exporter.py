"""postgres_exporter: a scrape must meet no error. A small table stands in for migrations."""

import re

from processes import free_port, started
from programs.program import DebianProgram, expect, expect_text
from programs.web import Client
from servers import LOOPBACK

COMMAND = "prometheus-postgres-exporter"


class PostgresExporter(DebianProgram):
    name = "postgres_exporter"

    def migrate(self) -> None:
        self.database.sql("CREATE TABLE item AS SELECT generate_series(1, 3) AS id")

    def work(self) -> None:
        client = Client(free_port())
        command = [self.executable(COMMAND), f"--web.listen-address={LOOPBACK}:{client.port}"]
        variables = {"DATA_SOURCE_NAME": f"{self.database.url()}?sslmode=disable"}
        with started(command, self.folder / "exporter.log", variables=variables) as exporter:
            exporter.wait_until("postgres_exporter", lambda: client.answers("/"))
            metrics = client.text("GET", "/metrics")
            errors = re.findall(r".*(?:level=error|pq: ).*", exporter.output(), re.IGNORECASE)
        expect("errors in the log", errors, [])
        expect("failed collectors", re.findall(r".*collector_success.* 0\n", metrics), [])
        expect_text(
            "the scrape",
            metrics,
            "\npg_up 1\n",
            "\npg_exporter_last_scrape_error 0\n",
            "\npg_settings_max_connections",
            "\npg_stat_database_numbackends{",
            *(
                f'\n{metric}{{datname="{self.database.name}"'
                for metric in ("pg_database_size_bytes", "pg_locks_count", "pg_stat_activity_count")
            ),
        )
