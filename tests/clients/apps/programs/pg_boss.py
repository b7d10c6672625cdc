"""pg-boss, a job queue: jobs are sent, fetched, completed and retried, and its maintenance runs."""

from programs.program import NodeProgram


class PgBoss(NodeProgram):
    name = "pg-boss"
    pins = ("pg-boss@12.45.0",)

    def migrate(self) -> None:
        self.run("node", "migrate.mjs")

    def work(self) -> None:
        self.run("node", "process_jobs.mjs")
