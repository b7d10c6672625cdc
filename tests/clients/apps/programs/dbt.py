"""dbt: it builds each kind of model twice, with tests, a snapshot and `persist_docs`, and reads the
comments back for its documentation. Usage statistics are off.
"""

import json

from programs.program import PythonProgram, expect


class Dbt(PythonProgram):
    name = "dbt"
    # From 1.12 on, the installation downloads a binary from outside of PyPI.
    pins = ("dbt-core==1.11.17", "dbt-postgres==1.11.0")

    def prepare(self) -> None:
        self.variables |= {"DO_NOT_TRACK": "1", "DBT_PROFILES_DIR": str(self.folder)}

    def migrate(self) -> None:
        self.run("dbt", "build")

    def work(self) -> None:
        (self.folder / "seeds" / "orders.csv").write_text(
            "id,customer,amount\n1,north,10\n2,south,25\n4,south,1\n"
        )
        self.run("dbt", "build")
        for query, rows in {
            "SELECT * FROM shop.totals": ["north|10", "south|26"],
            "SELECT id FROM shop.large_orders": ["1", "2"],
            "SELECT id, amount FROM shop.ledger": ["1|10", "2|25", "3|5", "4|1"],
            "SELECT id, amount FROM shop.history WHERE dbt_valid_to IS NOT NULL": ["2|20"],
        }.items():
            expect(query, sorted(self.database.sql(query)), rows)
        self.run("dbt", "docs", "generate")
        nodes = json.loads((self.folder / "target" / "catalog.json").read_text())["nodes"]
        for model in ("paid", "totals", "ledger"):
            node = nodes[f"model.shop.{model}"]
            expect(
                f"the comments of {model}",
                (node["metadata"]["comment"], node["columns"]["amount"]["comment"]),
                (f"The model '{model}'", "In euros"),
            )
