"""pgcli: it loads a schema, which stands in for migrations, describes it and completes names from
it.
"""

from programs.program import PythonProgram


class Pgcli(PythonProgram):
    name = "pgcli"
    pins = ("pgcli==4.7.1", "psycopg[binary]==3.3.11")

    def prepare(self) -> None:
        self.variables["XDG_CONFIG_HOME"] = str(self.folder)

    def migrate(self) -> None:
        self.run("python", "session.py", "load")

    def work(self) -> None:
        self.run("python", "session.py", "explore")
