"""pgTAP: its script is loaded as plain SQL, and its assertions check a schema and results."""

import re

from programs.program import DebianProgram, expect, expect_text


class Pgtap(DebianProgram):
    name = "pgtap"

    def migrate(self) -> None:
        self.run_script(next(self.installed.glob("usr/share/postgresql/*/extension/pgtap.sql")))

    def work(self) -> None:
        self.run_script("schema.sql")
        output = self.run_script("passing.sql")
        expect("failed assertions", re.findall(r"^not ok .*(?:\n#.*)*", output, re.MULTILINE), [])
        passed = len(re.findall(r"^ok ", output, re.MULTILINE))
        expect("the plan", output.splitlines()[-1], f"1..{passed}")
        expect_text(
            "the report of runtests()",
            self.run_script("functions.sql"),
            "\nok 1 - checks.test_deletes",
            "\nnot ok 2 - checks.test_differs",
            "have: (north)",
            "\nnot ok 3 - checks.test_raises",
            "P0001: out of stock",
        )
