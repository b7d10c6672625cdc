"""node-pg-migrate: migrations go up, the schema takes an order, and they go down again."""

from programs.program import NodeProgram, expect


class NodePgMigrate(NodeProgram):
    name = "node-pg-migrate"
    pins = ("node-pg-migrate@9.0.1", "pg@8.23.1")

    def migrate(self) -> None:
        self.run("node-pg-migrate", "up")

    def work(self) -> None:
        sql = self.database.sql
        expect("applied migrations", sql("SELECT count(*) FROM pgmigrations"), ["3"])
        sql("INSERT INTO orders (customer_id, quantity, price) SELECT id, 3, 2.50 FROM customers")
        sql("UPDATE orders SET status = 'sent'")
        expect("the view", sql("SELECT * FROM revenue"), ["Ann|7.50"])
        expect("the trigger's work", sql("SELECT status, revision FROM orders"), ["sent|2"])
        self.run("node-pg-migrate", "redo")
        expect("the view after a redo", sql("SELECT * FROM revenue"), ["Ann|7.50"])
        self.run("node-pg-migrate", "down", "3")
        expect(
            "remaining tables",
            sql("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'"),
            ["pgmigrations"],
        )
        expect("remaining migrations", sql("SELECT count(*) FROM pgmigrations"), ["0"])
