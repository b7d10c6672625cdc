"""The programs by name."""

from programs.dbt import Dbt
from programs.drizzle_kit import DrizzleKit
from programs.node_pg_migrate import NodePgMigrate
from programs.pg_boss import PgBoss
from programs.pgcli import Pgcli
from programs.pgtap import Pgtap
from programs.postgres_exporter import PostgresExporter
from programs.prefect import Prefect
from programs.program import Program
from programs.synapse import Synapse
from programs.vector_clients import Langchain, PgvectorNode, PgvectorPython
from programs.wagtail import Wagtail

PROGRAMS: dict[str, type[Program]] = {
    program.name: program
    for program in (
        Wagtail,
        Synapse,
        Prefect,
        NodePgMigrate,
        DrizzleKit,
        PgBoss,
        Pgcli,
        Dbt,
        Pgtap,
        PostgresExporter,
        PgvectorPython,
        PgvectorNode,
        Langchain,
    )
}
