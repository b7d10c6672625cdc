"""The programs by name."""

from programs.drizzle_kit import DrizzleKit
from programs.node_pg_migrate import NodePgMigrate
from programs.pg_boss import PgBoss
from programs.pgcli import Pgcli
from programs.prefect import Prefect
from programs.program import Program
from programs.synapse import Synapse
from programs.wagtail import Wagtail

PROGRAMS: dict[str, type[Program]] = {
    program.name: program
    for program in (Wagtail, Synapse, Prefect, NodePgMigrate, DrizzleKit, PgBoss, Pgcli)
}
