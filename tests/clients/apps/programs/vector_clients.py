"""pgvector's packages for Python and Node.js, and LangChain's vector stores."""

from programs.program import NodeProgram, PythonProgram

DRIVERS = ("psycopg[binary]==3.3.11", "asyncpg==0.32.0")


class PgvectorPython(PythonProgram):
    name = "pgvector-python"
    pins = ("pgvector==0.5.1", "numpy==2.4.6", "SQLAlchemy==2.1.11", "Django==5.2.20", *DRIVERS)
    needs_pgvector = True

    def migrate(self) -> None:
        self.run("python", "with_django.py", "migrate")

    def work(self) -> None:
        self.run("python", "with_django.py", "search")
        self.run("python", "with_drivers.py")
        self.run("python", "with_sqlalchemy.py")


class PgvectorNode(NodeProgram):
    name = "pgvector-node"
    pins = ("pgvector@0.3.1", "pg@8.23.1", "knex@3.3.0", "sequelize@6.37.8")
    needs_pgvector = True

    def migrate(self) -> None:
        self.run("node", "migrate.mjs")

    def work(self) -> None:
        self.run("node", "search.mjs")


class Langchain(PythonProgram):
    name = "langchain"
    pins = ("langchain-postgres==0.0.19", *DRIVERS)
    needs_pgvector = True

    def migrate(self) -> None:
        self.run("python", "stores.py", "migrate")

    def work(self) -> None:
        self.run("python", "stores.py", "search")
