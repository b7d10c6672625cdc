"""drizzle-kit: generated migrations are applied, drizzle-orm uses the tables, a change is pushed,
and the schema is introspected.
"""

from processes import Failure
from programs.program import NodeProgram, expect, expect_text


class DrizzleKit(NodeProgram):
    name = "drizzle-kit"
    pins = ("drizzle-kit@0.31.11", "drizzle-orm@0.45.4", "pg@8.23.1")

    def prepare(self) -> None:
        self.run("drizzle-kit", "generate")

    def migrate(self) -> None:
        try:
            self.run("drizzle-kit", "migrate")
        except Failure:
            # drizzle-kit does not print the server's error. The same statements fail in psql, which
            # does.
            (migration,) = (self.folder / "migrations").glob("*.sql")
            self.database.sql(migration.read_text())
            raise
        expect(
            "applied migrations",
            self.database.sql("SELECT count(*) FROM drizzle.__drizzle_migrations"),
            ["1"],
        )

    def work(self) -> None:
        self.run("node", "query.mjs")
        # drizzle-kit may exit with 0 after an error, so its effects are checked.
        expect_text(
            "a push of the same schema",
            self.run("drizzle-kit", "push", "--verbose"),
            "No changes detected",
        )
        self.variables["WITH_SUBTITLE"] = "1"
        expect_text(
            "a push of a new column",
            self.run("drizzle-kit", "push", "--verbose"),
            "Changes applied",
        )
        expect("the new column", self.database.sql("SELECT DISTINCT subtitle FROM posts"), ["none"])
        output = self.run(
            "drizzle-kit",
            "pull",
            "--dialect",
            "postgresql",
            "--url",
            self.database.url(),
            "--out",
            "pulled",
        )
        expect_text("the output of the introspection", output, "schema file is ready")
        expect_text(
            "the introspected schema",
            (self.folder / "pulled" / "schema.ts").read_text(),
            'pgEnum("post_state"',
            'pgTable("authors"',
            "generatedAlwaysAsIdentity",
            'unique("authors_email_unique")',
            "subtitle: text().default('none')",
            'index("posts_by_author")',
            '.onDelete("cascade")',
            'check("posts_words"',
            "primaryKey({ columns: [table.postId, table.tag]",
            'pgView("published"',
        )
